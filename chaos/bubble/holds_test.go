package bubble_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	holdsHistory = 15 * time.Second
	heldValue    = 100 << 10
)

// holding is a node whose tenants share a range. It plays a backup job's calls, without a destination.
type holding struct {
	*bubble.Cluster
	t       *testing.T
	admin   *client.Admin
	tenants map[string]*client.Client
}

func withHolds(t *testing.T, nodes int, names []string, f func(h *holding)) {
	inBubble(t, func(t *testing.T) {
		o := options(t)
		o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.History, n.BackupHoldBytes = holdsHistory, 1<<20 }
		c, err := bubble.New(t.Context(), nodes, o)
		must(t, err)
		defer func() { must(t, c.Close()) }()
		h := &holding{Cluster: c, t: t, tenants: map[string]*client.Client{}}
		h.admin, err = c.Admin(t.Context())
		must(t, err)
		for _, name := range names {
			h.tenants[name], err = c.Tenant(t.Context(), name)
			must(t, err)
		}
		f(h)
	})
}

// collect waits until what is old now has been collected and counted.
func (h *holding) collect() { time.Sleep(holdsHistory + 10*time.Second) }

func randomValue() []byte {
	value := make([]byte, heldValue)
	_, _ = rand.Read(value)
	return value
}

// overwrite writes a key several times, and returns the first version.
func (h *holding) overwrite(tenant string, times int) (first uint64) {
	h.t.Helper()
	for i := range times {
		w, err := h.tenants[tenant].Put(h.t.Context(), []byte("k"), randomValue(), client.PutOptions{})
		if must(h.t, err); i == 0 {
			first = w.Version
		}
	}
	return first
}

func (h *holding) expectKept(tenant string, version uint64, want bool) {
	h.t.Helper()
	_, err := h.tenants[tenant].GetAt(h.t.Context(), []byte("k"), version)
	if _, refused := errors.AsType[*rpcerr.BelowSafePointError](err); want && err != nil || !want && !refused {
		h.t.Fatalf("%s reads an old version: %v; want it kept: %v", tenant, err, want)
	}
}

// expectUse checks a tenant's stored bytes, and those that backups hold, in values.
func (h *holding) expectUse(tenant string, stored, held uint64) {
	h.t.Helper()
	u, err := h.admin.GetQuota(h.t.Context(), tenant)
	if err != nil || u.StoredBytes == nil || *u.StoredBytes/heldValue != stored || u.BackupHeldBytes/heldValue != held {
		h.t.Fatalf("%v, %v; want %d values stored and %d held", u, err, stored, held)
	}
}

func (h *holding) begin(req *vipkvpb.BeginBackupRequest) *vipkvpb.BeginBackupResponse {
	h.t.Helper()
	if req.Owner = rand.Text(); req.HoldMs == 0 {
		req.HoldMs = time.Hour.Milliseconds()
	}
	begun, err := h.admin.BeginBackup(h.t.Context(), req)
	must(h.t, err)
	return begun
}

// backUp makes a run that stores all its tenants but the failed ones, and returns its timestamp.
func (h *holding) backUp(req *vipkvpb.BeginBackupRequest, failed ...*vipkvpb.BackupFailure) uint64 {
	h.t.Helper()
	to := h.begin(req).To
	end := &vipkvpb.FinishBackupRequest{Job: req.Job, Owner: req.Owner, Restorable: to, HoldAt: to, Stored: to, Failed: failed}
	for _, f := range failed {
		end.Restorable, end.Error, end.HoldAt = 0, "a tenant has failed", min(end.HoldAt, f.HoldAt)
	}
	must(h.t, h.admin.FinishBackup(h.t.Context(), end))
	return to
}

func (h *holding) jobs() *vipkvpb.ListBackupsResponse {
	h.t.Helper()
	list, err := h.admin.ListBackups(h.t.Context())
	must(h.t, err)
	return list
}

func (h *holding) id(tenant string) uint32 {
	h.t.Helper()
	t, err := h.admin.GetTenant(h.t.Context(), tenant)
	must(h.t, err)
	return t.Id
}

func nightly(tenants ...string) *vipkvpb.BeginBackupRequest {
	return &vipkvpb.BeginBackupRequest{Job: "nightly", Tenants: tenants}
}

func TestBackupHoldsOneTenantOfARangeAndIsNotBilled(t *testing.T) {
	withHolds(t, 3, []string{"a", "b", "c"}, func(h *holding) {
		ctx := h.t.Context()
		_, err := h.admin.SetQuota(ctx, "b", client.QuotaChange{StorageBytes: new(uint64(5 * heldValue))})
		must(h.t, err)
		before, err := h.Status(ctx)
		must(h.t, err)
		h.backUp(nightly("b"))
		first := map[string]uint64{}
		for name := range h.tenants {
			first[name] = h.overwrite(name, 4)
		}
		h.collect()
		first["b again"] = h.overwrite("b", 3) // with the held versions, b is above its quota
		h.collect()
		h.overwrite("b", 1)
		h.collect()
		for name, held := range map[string]uint64{"a": 0, "b": 7, "c": 0} {
			h.expectKept(name, first[name], held > 0)
			h.expectUse(name, 1, held)
		}
		if _, _, err := h.tenants["b"].Followers(client.FollowerOptions{}).BatchGet(ctx, [][]byte{[]byte("k")}, first["b"]); err != nil {
			h.t.Errorf("a follower read within the hold: %v", err)
		}
		if after, err := h.Status(ctx); err != nil || after.Ranges != before.Ranges {
			h.t.Errorf("%d ranges became %d, %v", before.Ranges, after.GetRanges(), err)
		}
		if list := h.jobs(); !slices.Equal(list.Uncovered, []string{"a", "c"}) || list.UncoveredCount != 2 {
			h.t.Errorf("the uncovered tenants are %v", list.Uncovered)
		}
		h.backUp(nightly("b"))
		for range 50 { // the tenant does not pay for the bytes between the end of the hold and their collection
			time.Sleep(200 * time.Millisecond)
			if u, err := h.admin.GetQuota(ctx, "b"); err != nil || u.GetStoredBytes() >= 2*heldValue {
				h.t.Fatalf("after the next run: %v, %v", u, err)
			}
		}
		h.expectKept("b", first["b again"], false)
		h.expectUse("b", 1, 0)
	})
}

// The first range of the stream does not change, and does not know that its records were truncated.
func TestTruncatedRecordsUnderAHoldAreNotBilled(t *testing.T) {
	withHolds(t, 1, []string{"a"}, func(h *holding) {
		ctx, a := h.t.Context(), h.tenants["a"]
		for range 9 {
			_, err := a.Append(ctx, "s", []client.Record{{Body: randomValue()}}, client.AppendOptions{})
			must(h.t, err)
		}
		_, err := h.admin.SplitRange(ctx, keys.StreamRecord(proto.TenantID(h.id("a")), []byte("s"), 5))
		must(h.t, err)
		h.backUp(nightly())
		h.collect()
		h.expectUse("a", 9, 0)
		_, err = a.Truncate(ctx, "s", 8)
		must(h.t, err)
		h.collect()
		h.expectUse("a", 2, 7)
	})
}

func TestBackupHoldYieldsForTheTenantThatOverwritesTooMuch(t *testing.T) {
	withHolds(t, 1, []string{"busy", "calm"}, func(h *holding) {
		h.backUp(nightly())
		busy, calm := h.overwrite("busy", 10), h.overwrite("calm", 3)
		h.collect()
		h.expectKept("busy", busy, true)
		if s, err := h.Status(h.t.Context()); err != nil || len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0], "tenant busy") {
			h.t.Errorf("near the limit: %q, %v", s.GetWarnings(), err)
		}
		h.overwrite("busy", 3)
		h.collect()
		h.expectKept("busy", busy, false)
		h.expectUse("busy", 1, 0)
		h.expectKept("calm", calm, true)

		h.begin(nightly()) // the next run is held, and makes a full backup
		busy = h.overwrite("busy", 2)
		h.collect()
		h.expectKept("busy", busy, true)
	})
}

func TestFailedTenantKeepsItsHoldAlone(t *testing.T) {
	withHolds(t, 1, []string{"bad", "good"}, func(h *holding) {
		job := nightly()
		job.HoldMs = time.Minute.Milliseconds()
		failure := &vipkvpb.BackupFailure{Id: h.id("bad"), Name: "bad", Error: "no key", HoldAt: h.backUp(job)}
		bad, good := h.overwrite("bad", 2), h.overwrite("good", 2)
		last := h.backUp(job, failure)
		h.collect()
		h.expectKept("bad", bad, true)
		h.expectKept("good", good, false)
		if j := h.jobs().Jobs[0]; j.FailedCount != 1 || j.Failed[0].Name != "bad" || j.LastRunMs != proto.Timestamp(last).Physical() {
			h.t.Errorf("the job is %v", j)
		}
		if begun := h.begin(job); begun.LastRun != last {
			h.t.Errorf("the last run is %d, want %d", begun.LastRun, last)
		}
		for range 2 { // it keeps failing for longer than the job's hold
			h.collect()
			h.backUp(job, failure)
		}
		time.Sleep(5 * time.Second)
		h.expectKept("bad", bad, false)
	})
}

func TestKilledRunsDoNotHoldForEver(t *testing.T) {
	withHolds(t, 1, []string{"a"}, func(h *holding) {
		job := nightly()
		job.HoldMs = (30 * time.Second).Milliseconds()
		h.backUp(job)
		first := h.overwrite("a", 2)
		for run := range 3 {
			h.begin(job)
			h.collect()
			h.expectKept("a", first, run < 2)
		}
	})
}

func TestDeletedTenantFailsAloneAndByName(t *testing.T) {
	withHolds(t, 1, []string{"a", "leaver"}, func(h *holding) {
		ctx, names := h.t.Context(), []string{"a", "leaver"}
		h.backUp(nightly(names...))
		_, err := h.admin.DeleteTenant(ctx, "leaver")
		must(h.t, err)
		names = append(names, "gone")
		h.backUp(nightly(names...))
		page, err := h.admin.ListBackupTenants(ctx, &vipkvpb.ListBackupTenantsRequest{Names: names, Partial: true})
		if err != nil || len(page.Tenants) != 1 || len(page.Failed) != 2 || page.Failed[0].Name != "leaver" || page.Failed[1].Name != "gone" {
			h.t.Errorf("%v, %v", page, err)
		}
		// An earlier command does not read the failures, so it must not take the list for complete.
		if _, err := h.admin.ListBackupTenants(ctx, &vipkvpb.ListBackupTenantsRequest{Names: names}); err == nil {
			h.t.Error("the list is incomplete without an error")
		}
		if _, err := h.admin.BeginBackup(ctx, &vipkvpb.BeginBackupRequest{Job: "nightly", Owner: "o", Tenants: names[1:], Partial: true}); err == nil {
			h.t.Error("a job without any tenant has begun")
		}
	})
}

func TestRenamedJobsKeepTheHold(t *testing.T) {
	withHolds(t, 1, []string{"a"}, func(h *holding) {
		former := nightly()
		former.HoldMs = time.Minute.Milliseconds()
		h.backUp(former)
		first := h.overwrite("a", 2)
		h.collect()
		h.backUp(&vipkvpb.BeginBackupRequest{Job: "near", FormerJob: "nightly"})
		h.collect()
		h.begin(&vipkvpb.BeginBackupRequest{Job: "far", FormerJob: "nightly"})
		h.collect() // the former job's hold expires
		h.expectKept("a", first, true)
		if jobs := h.jobs().Jobs; len(jobs) != 2 || jobs[0].Name != "far" || jobs[1].Name != "near" {
			h.t.Errorf("the jobs are %v", jobs)
		}
	})
}

func TestCursorOfABackupHidesNames(t *testing.T) {
	withHolds(t, 1, []string{"a"}, func(h *holding) {
		ctx := h.t.Context()
		for i := range 3 {
			_, err := h.tenants["a"].Put(ctx, fmt.Append(nil, "secret-name-", i), make([]byte, 600<<10), client.PutOptions{})
			must(h.t, err)
		}
		req := &vipkvpb.ReadBackupRequest{Tenant: h.id("a"), To: h.begin(nightly()).To}
		page, err := h.admin.ReadBackup(ctx, req)
		if err != nil || len(page.Cursor) == 0 || bytes.Contains(page.Cursor, []byte("secret-name")) {
			h.t.Fatalf("the cursor %q, %v", page.GetCursor(), err)
		}
		req.Cursor = page.Cursor
		if next, err := h.admin.ReadBackup(ctx, req); err != nil || next.Rows != 1 {
			h.t.Errorf("the second page has %d rows, %v", next.GetRows(), err)
		}
		own, err := gproto.Marshal(&internalpb.BackupCursor{Section: 1, ResumeKey: []byte("ksecret"), Frames: make([]uint32, 3)})
		must(h.t, err)
		for what, bad := range map[string]*vipkvpb.ReadBackupRequest{
			"a plain cursor":   {Tenant: req.Tenant, To: req.To, Cursor: own},
			"a cut cursor":     {Tenant: req.Tenant, To: req.To, Cursor: page.Cursor[:1]},
			"another interval": {Tenant: req.Tenant, To: req.To - 1, Cursor: page.Cursor},
		} {
			if _, err := h.admin.ReadBackup(ctx, bad); !errors.As(err, new(*rpcerr.InvalidArgumentError)) {
				h.t.Errorf("%s: %v", what, err)
			}
		}
	})
}

// A range has room for the safe points of a few tenants. With more it splits, and no tenant loses by that.
func TestRangeWithManyHeldTenantsSplits(t *testing.T) {
	var names, held []string
	for i := range 24 {
		if names = append(names, fmt.Sprint("t", i)); i%2 == 0 {
			held = append(held, names[i])
		}
	}
	withHolds(t, 1, names, func(h *holding) {
		h.backUp(nightly(held...))
		first := map[string]uint64{}
		for _, name := range names {
			first[name] = h.overwrite(name, 2)
		}
		h.collect()
		for i, name := range names {
			h.expectKept(name, first[name], i%2 == 0)
		}
		if s, err := h.Status(h.t.Context()); err != nil || s.Ranges > 4 {
			h.t.Errorf("%d ranges, %v", s.GetRanges(), err)
		}
	})
}

// The held tenant's range is far behind its neighbour, which must not keep them apart, nor cost the tenant its hold.
func TestMergeKeepsEachTenantsSafePoint(t *testing.T) {
	withHolds(t, 3, []string{"held", "free"}, func(h *holding) {
		ctx := h.t.Context()
		_, err := h.admin.SplitRange(ctx, keys.TenantPrefix(proto.TenantID(h.id("free"))))
		must(h.t, err)
		h.backUp(nightly("held"))
		held, free := h.overwrite("held", 3), h.overwrite("free", 3)
		h.collect()
		ranges, _, err := h.admin.ListRanges(ctx, nil, 0)
		must(h.t, err)
		_, err = h.admin.MergeRange(ctx, ranges[1].Id, ranges[2].Id)
		must(h.t, err)
		for range 2 { // before and after the merged range has been collected
			h.expectKept("held", held, true)
			h.expectKept("free", free, false)
			h.collect()
		}
		h.expectUse("held", 1, 2)
	})
}

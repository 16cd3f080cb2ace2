package mvcc_test

import (
	"fmt"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// tenantsRun has three tenants that share ranges, and that hold and release their history independently. The model is
// what each tenant has read at the timestamp of its hold.
type tenantsRun struct {
	c    *cluster
	held map[proto.TenantID]heldState
}

type heldState struct {
	at   proto.Timestamp
	rows string
}

func drawTenant(t *rapid.T) proto.TenantID {
	return testTenant + proto.TenantID(rapid.IntRange(0, 2).Draw(t, "tenant"))
}

func drawName(t *rapid.T) []byte {
	return []byte(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "name"))
}

func fatalIf(t *rapid.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// write makes any change. Some of them are refused, for example the edit of a truncated record.
func (r *tenantsRun) write(t *rapid.T) {
	tenant, name, seq := drawTenant(t), drawName(t), rapid.Uint64Range(1, 120).Draw(t, "seq")
	body := []byte(fmt.Sprint(r.c.now))
	message := rapid.SampledFrom([]gproto.Message{
		&vipkvpb.PutRequest{Key: name, Value: body},
		&vipkvpb.PutRequest{Key: name, Value: body, TtlMs: 5000},
		&vipkvpb.DeleteRequest{Key: name},
		&vipkvpb.AppendRequest{Stream: name, Records: slices.Repeat([]*vipkvpb.Record{{Body: body}}, 70)},
		&vipkvpb.TruncateRequest{Stream: name, BeforeSeq: seq},
		&vipkvpb.ReplaceRequest{Stream: name, Seq: seq, Body: body, IfVersion: 1},
		&vipkvpb.DeleteStreamRequest{Stream: name},
	}).Draw(t, "write")
	req := &mvcc.Request{Tenant: tenant, Message: message}
	n := r.c.find(routeOf(req))
	_, err := r.c.eval(n, r.c.tick(rapid.Int64Range(1, 3000).Draw(t, "ms")), req)
	if failed := (*rpcerr.ConditionFailedError)(nil); isAs(err, &failed) {
		message.(*vipkvpb.ReplaceRequest).IfVersion = failed.ActualVersion
		_, err = r.c.eval(n, r.c.tick(1), req)
	}
	if !isA[rpcerr.Error](err) || isA[*rpcerr.IntegrityError](err) {
		fatalIf(t, err)
	}
}

// rows returns a tenant's state at a timestamp, as a backup reads it. A record's range may not know that it was truncated.
func (r *tenantsRun) rows(tenant proto.TenantID, at proto.Timestamp) (text string, err error) {
	floors := map[string]uint64{}
	for section := vipkvpb.BackupSection_BACKUP_SECTION_KEYS; section <= vipkvpb.BackupSection_BACKUP_SECTION_RECORDS; section++ {
		round := &internalpb.RoundRequest{Backup: section, Streams: section != vipkvpb.BackupSection_BACKUP_SECTION_KEYS, To: uint64(at)}
		for more := true; more; more = len(round.ResumeKey) > 0 {
			req := &mvcc.Request{Tenant: tenant, Message: round}
			resp, err := r.c.eval(r.c.find(routeOf(req)), at, req)
			if err != nil {
				return "", err
			}
			page := mvcc.AnswerOf[*internalpb.RoundResponse](resp)
			for _, c := range page.Changes {
				if section == vipkvpb.BackupSection_BACKUP_SECTION_HEADS {
					floors[string(c.Key)] = max(floors[string(c.Key)], c.FloorSeq)
				} else if c.Record == nil || c.Record.Seq >= floors[string(c.Key)] {
					text += fmt.Sprintf("%s/%d@%d=%s%s ", c.Key, c.Record.GetSeq(), c.Version, c.Value, c.Record.GetBody())
				}
			}
			round.ResumeKey, round.ResumeVersion = page.ResumeKey, page.ResumeVersion
		}
	}
	return text, nil
}

func (r *tenantsRun) holdOrRelease(t *rapid.T) {
	tenant := drawTenant(t)
	if _, held := r.held[tenant]; held {
		delete(r.held, tenant)
		return
	}
	rows, err := r.rows(tenant, r.c.tick(1))
	fatalIf(t, err)
	r.held[tenant] = heldState{r.c.now, rows}
}

func (r *tenantsRun) wanted() safepoint.Points {
	wanted := safepoint.Uniform(r.c.now)
	for tenant := testTenant; tenant < testTenant+3; tenant++ {
		if h, held := r.held[tenant]; held {
			wanted = wanted.Append(tenant, h.at).Append(tenant+1, r.c.now)
		}
	}
	return wanted
}

func (r *tenantsRun) split(t *rapid.T) {
	tenant, name := drawTenant(t), drawName(t)
	r.c.split(rapid.SampledFrom([][]byte{keys.TenantPrefix(tenant), keys.Plain(tenant, name),
		keys.StreamRecord(tenant, name, rapid.Uint64Range(1, 120).Draw(t, "seq"))}).Draw(t, "key"))
}

// merge merges two ranges as a member proposes it, and as a replica applies it.
func (r *tenantsRun) merge(t *rapid.T) {
	c := r.c
	if len(c.splits) == 0 {
		t.Skip("there is one range")
	}
	n := rapid.IntRange(0, len(c.splits)-1).Draw(t, "range")
	left, right := c.state(n), c.state(n+1)
	wanted := r.wanted().In(left.Desc.Start, right.Desc.End)
	past, ok := safepoint.Merge(left, &internalpb.Merge{Right: right.Desc, ByTenant: len(wanted) > 1,
		SafePointMax: uint64(wanted.Of(keys.TenantOf(right.Desc.Start)))}, right.Past)
	if !ok {
		t.Fatalf("%v and %v do not merge", left, right)
	}
	c.past[string(left.Desc.Start)], c.bytes[n] = past, left.Bytes+right.Bytes
	c.splits, c.bytes = slices.Delete(c.splits, n, n+1), slices.Delete(c.bytes, n+1, n+2)
}

// walk collects the garbage of range n, for at most the given number of steps.
func (r *tenantsRun) walk(t *rapid.T, n int, wanted safepoint.Points, steps int) {
	w := mvcc.NewWalk(wanted.Max()).Holding(wanted)
	w.LimitStep(rapid.IntRange(2, 8).Draw(t, "versions"))
	for done := false; !done && steps > 0; steps-- {
		before := r.c.state(n)
		var err error
		done, err = r.c.collect(n, w, 1)
		fatalIf(t, err)
		fatalIf(t, r.c.run(w.Purges(), nil))
		for _, plan := range w.Truncations() {
			fatalIf(t, r.c.run(plan, nil))
		}
		if after := r.c.state(n).Past; safepoint.Recedes(before.Past, after, before.Desc) {
			t.Fatalf("the past went from %v to %v", before.Past, after)
		}
	}
}

func (r *tenantsRun) collectSome(t *rapid.T) {
	r.c.tick(1)
	r.walk(t, rapid.IntRange(0, len(r.c.splits)).Draw(t, "range"), r.wanted(), rapid.IntRange(1, 6).Draw(t, "steps"))
}

// garbage counts the garbage of all ranges, by tenant.
func (r *tenantsRun) garbage(t *rapid.T, at safepoint.Points) map[proto.TenantID]int64 {
	sum := map[proto.TenantID]int64{}
	for n := range r.c.bytes {
		count := mvcc.Count{At: at, Visited: func(int) error { return nil }}
		if tenant, name, open := mvcc.OpenStream(r.c.state(n).Desc); open {
			req := mvcc.FloorRequest(tenant, name, at.Of(tenant))
			resp, err := r.c.eval(r.c.find(routeOf(&req)), at.Of(tenant), &req)
			fatalIf(t, err)
			count.Floor = mvcc.FloorIn(resp)
		}
		g, err := count.Run(r.c.store.NewView(), r.c.state(n))
		fatalIf(t, err)
		for tenant, bytes := range g.ByTenant {
			sum[tenant] += bytes.All
		}
	}
	return sum
}

// collectAll checks that a tenant without a hold keeps no old version of a plain key, whatever its neighbours hold, and
// that a Count foretells the bytes that go.
func (r *tenantsRun) collectAll(t *rapid.T) {
	r.c.tick(1)
	wanted, before := r.wanted(), map[proto.TenantID]int64{}
	counted := r.garbage(t, wanted)
	for tenant := testTenant; tenant < testTenant+3; tenant++ {
		before[tenant] = r.c.store.Bytes(keys.TenantSpan(tenant))
	}
	for n := range r.c.bytes {
		r.walk(t, n, wanted, 10_000)
	}
	for tenant, bytes := range before {
		// A purge leaves marks. Expired values may wait for a later walk.
		const slack = 300
		removed := bytes - r.c.store.Bytes(keys.TenantSpan(tenant))
		if _, held := r.held[tenant]; removed > counted[tenant] || !held && removed < counted[tenant]-slack*int64(len(r.c.bytes)) {
			t.Fatalf("tenant %d: %d bytes were counted as garbage, and %d removed", tenant, counted[tenant], removed)
		}
	}
	for n := range r.c.bytes {
		for key, versions := range r.c.versions(n) {
			tenant, space, _, _ := keys.ParseReplicated([]byte(key))
			if _, held := r.held[tenant]; !held && space == keys.SpacePlain && len(versions) > 1 {
				t.Fatalf("%q has the versions %v", key, versions)
			}
		}
	}
}

func (r *tenantsRun) check(t *rapid.T) {
	for tenant, h := range r.held {
		if rows, err := r.rows(tenant, h.at); err != nil || rows != h.rows {
			t.Fatalf("tenant %d had at its hold:\n%s\nNow it has:\n%s\n%v", tenant, h.rows, rows, err)
		}
	}
}

func TestTenantsOfARangeKeepTheirOwnHistory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &tenantsRun{c: newCluster(), held: map[proto.TenantID]heldState{}}
		r.c.lifecycle = true
		writes := func(t *rapid.T) {
			for range 4 {
				r.write(t)
			}
		}
		t.Repeat(map[string]func(*rapid.T){"write": r.write, "writes": writes, "hold": r.holdOrRelease, "split": r.split,
			"merge": r.merge, "collect some": r.collectSome, "collect all": r.collectAll, "": r.check})
	})
}

func TestCountTellsChurnAndWhenToCountAgain(t *testing.T) {
	c := newCluster()
	mustPut(t, c, put("k", "before the hold"))
	first := c.bytes[0]
	hold := c.tick(1)
	mustPut(t, c, put("k", "after the hold"))
	second := c.bytes[0] - first
	last := mustPut(t, c, put("k", "newest"))
	for at, want := range map[proto.Timestamp]struct {
		mvcc.GarbageBytes
		due proto.Timestamp
	}{last - 1: {mvcc.GarbageBytes{All: first}, last}, last: {mvcc.GarbageBytes{All: first + second, Newer: second}, 0}} {
		count := mvcc.Count{At: safepoint.Uniform(at), After: safepoint.Uniform(hold), Visited: func(int) error { return nil }}
		g, err := count.Run(c.store.NewView(), c.state(0))
		if must(t, err); g.ByTenant[testTenant] != want.GarbageBytes || g.Due != want.due {
			t.Errorf("at %s: %+v, want %+v", at, g, want)
		}
	}
}

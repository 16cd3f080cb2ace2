package bubble_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// awaitKeys waits until a tenant's keys satisfy a condition.
func (w *world) awaitKeys(tenant string, good func(*vipkvpb.TenantKeysInfo) bool) {
	w.t.Helper()
	admin, err := w.Admin(w.t.Context())
	must(w.t, err)
	var info *vipkvpb.TenantKeysInfo
	if !observe.Poll(w.t.Context(), 3*time.Minute, func() bool {
		info, err = admin.TenantKeys(w.t.Context(), tenant)
		return err == nil && good(info)
	}) {
		w.t.Fatalf("the keys are %v, %v", info, err)
	}
}

// onlyKey is the condition that a rotation to a data key has ended.
func onlyKey(id uint32) func(*vipkvpb.TenantKeysInfo) bool {
	return func(k *vipkvpb.TenantKeysInfo) bool {
		return k.Rotation == nil && len(k.DataKeys) == 1 && k.DataKeys[0].Id == id && k.DataKeys[0].Active
	}
}

// restartAll restarts the nodes one after the other, so that none has a retired key in its memory.
func (w *world) restartAll() {
	w.t.Helper()
	for n := 1; n <= w.Len(); n++ {
		must(w.t, w.Stop(n))
		w.mend()
	}
}

// A rotation under load fails no request, also if each node restarts or one is cut off meanwhile.
func TestKeyRotationFailsNoRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		rotate := func() {
			_, err := admin.RotateTenantKeys(ctx, "load", "")
			must(t, err)
		}
		w.sleep(3 * time.Second)
		rotate()
		w.awaitKeys("load", onlyKey(2))

		rotate()
		w.restartAll()
		w.awaitKeys("load", onlyKey(3))

		cut := w.leader()
		w.Isolate(cut, true)
		w.sleep(5 * time.Second)
		rotate()
		w.awaitKeys("load", func(k *vipkvpb.TenantKeysInfo) bool {
			if k.DataKeys[len(k.DataKeys)-1].Active {
				t.Fatal("the new key seals, although a node cannot know it")
			}
			return strings.Contains(k.Rotation.GetProblem(), fmt.Sprintf("node %d does not answer", cut))
		})
		w.mend()
		w.awaitKeys("load", onlyKey(4))
		w.restartAll()

		for _, o := range w.load.Ops() {
			if o.Type == history.Info || o.Type == history.Fail && !refused(&o) {
				t.Errorf("%s of %s: %s", o.Kind, o.Key, o.Err)
			}
		}
		w.finish(100)
	})
}

// A replica that has missed the resealing may be the one from which a lost majority is recovered.
func TestKeyRotationKeepsTheOldKeyForAReplicaThatIsBehind(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, ctx := newWorld(t, 3, options(t)), t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		acme, err := w.Tenant(ctx, "acme")
		must(t, err)
		_, err = acme.Append(ctx, "talk", []client.Record{{Body: []byte("old")}}, client.AppendOptions{})
		must(t, err)
		tenant, err := admin.GetTenant(ctx, "acme")
		must(t, err)
		_, err = admin.SplitRange(ctx, keys.StreamPrefix(proto.TenantID(tenant.Id), []byte("talk")))
		must(t, err)

		// Hold the rotation up until the tenant is suspended, which holds up the resealing until node 3 is down.
		must(t, w.Stop(3))
		_, err = admin.RotateTenantKeys(ctx, "acme", "")
		must(t, err)
		_, err = admin.SuspendTenant(ctx, "acme")
		must(t, err)
		w.mend()
		w.awaitKeys("acme", func(k *vipkvpb.TenantKeysInfo) bool {
			return k.Rotation.GetPhase() == vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_RESEALING
		})
		must(t, w.Stop(3))
		_, err = admin.ResumeTenant(ctx, "acme")
		must(t, err)
		w.awaitKeys("acme", func(k *vipkvpb.TenantKeysInfo) bool {
			if len(k.DataKeys) == 1 {
				t.Fatal("the old key is erased, although node 3 has values under it")
			}
			return strings.Contains(k.Rotation.GetProblem(), "on node 3 is behind")
		})
		w.mend()
		w.awaitKeys("acme", onlyKey(2))
		w.finish(10)
	})
}

// Resealing reaches old versions, tombstones and records in several ranges. No watch sees it, and the replicas agree.
func TestKeyRotationChangesNoData(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		acme, err := w.Tenant(ctx, "acme")
		must(t, err)
		w.fill(acme, "k", 1<<20)
		_, err = w.SplitAndWait(ctx, "acme", []byte("k/000020"))
		must(t, err)
		old, err := acme.Put(ctx, []byte("gone"), []byte("earlier"), client.PutOptions{TTL: time.Hour})
		must(t, err)
		_, err = acme.Delete(ctx, []byte("gone"), client.DeleteOptions{})
		must(t, err)
		records := make([]client.Record, 1500)
		for i := range records {
			records[i].Body = fmt.Append(nil, "message ", i)
		}
		for _, part := range [][]client.Record{records[:750], records[750:]} {
			_, err = acme.Append(ctx, "talk", part, client.AppendOptions{})
			must(t, err)
		}
		latest, err := acme.Latest(ctx, "talk", 1)
		must(t, err)
		latest[0].Body = []byte("edited")
		_, err = acme.Replace(ctx, "talk", latest[0])
		must(t, err)
		dump := func() (all []string) {
			for item, err := range acme.Scan(ctx, client.ScanOptions{}) {
				must(t, err)
				all = append(all, fmt.Sprint(item))
			}
			for r, err := range acme.Records(ctx, "talk", client.ReadOptions{}) {
				must(t, err)
				all = append(all, fmt.Sprint(r))
			}
			item, err := acme.GetAt(ctx, []byte("gone"), old.Version)
			must(t, err)
			return append(all, string(item.Value))
		}
		before := dump()
		targets := []client.Target{client.KeyPrefix(nil), client.StreamPrefix("")}
		tokens := make([][]byte, len(targets))
		watch := func() {
			for i, target := range targets {
				b, err := acme.Changes(ctx, target, client.ChangesOptions{WatchOptions: client.WatchOptions{Token: tokens[i]}})
				must(t, err)
				if tokens[i] = b.Token; len(b.Changes) > 0 {
					t.Fatalf("a watch sees %d changes", len(b.Changes))
				}
			}
		}
		watch()

		_, err = admin.RotateTenantKeys(ctx, "acme", "")
		must(t, err)
		w.awaitKeys("acme", func(k *vipkvpb.TenantKeysInfo) bool {
			watch()
			return onlyKey(2)(k)
		})
		w.restartAll()
		watch()
		if after := dump(); fmt.Sprint(after) != fmt.Sprint(before) || len(after) < len(records) {
			t.Errorf("%d rows differ from the %d before", len(after), len(before))
		}
		ranges, err := w.Ranges(ctx)
		must(t, err)
		for _, r := range ranges {
			v, err := admin.VerifyRange(ctx, r.Start)
			if err != nil || v.Result != vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL {
				t.Errorf("range %d: %v, %v", r.Id, v, err)
			}
		}
		w.finish(10)
	})
}

// After a power cut in the middle of a pass, the cluster continues with the spans that were pending.
func TestKeyRotationContinuesItsPass(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a pass must last for several turns")
	}
	inBubble(t, func(t *testing.T) {
		w, ctx := newWorld(t, 3, options(t)), t.Context()
		admin, acme := sure(w.Admin(ctx))(t), sure(w.Tenant(ctx, "acme"))(t)
		for _, prefix := range []string{"a", "b", "c"} {
			w.fill(acme, prefix, 3<<20)
			sure(w.SplitAndWait(ctx, "acme", []byte(prefix)))(t)
		}
		for link := range 9 {
			w.Net.Delay(w.Addr(1+link/3), w.Addr(1+link%3), 50*time.Millisecond)
		}
		sure(admin.RotateTenantKeys(ctx, "acme", ""))(t)
		var before *vipkvpb.KeyRotation
		w.awaitKeys("acme", func(k *vipkvpb.TenantKeysInfo) bool {
			before = k.Rotation
			return before.GetPass().GetLeftMs() > 0 && sumMetric(t, w.Cluster, "vipkv_key_rotation_left_bytes") > 0
		})
		t.Log(before)
		w.PowerLoss(1, 2, 3)
		w.mend()
		w.awaitKeys("acme", func(k *vipkvpb.TenantKeysInfo) bool {
			if k.Rotation.GetPhase() == before.Phase && k.Rotation.PassBytes < before.PassBytes {
				t.Fatalf("the pass has gone back to %v", k.Rotation)
			}
			return onlyKey(2)(k)
		})
		w.restartAll()
		size := 0
		for item, err := range acme.Scan(ctx, client.ScanOptions{}) {
			must(t, err)
			size += len(item.Value)
		}
		if size != 9<<20 {
			t.Errorf("the tenant has %d bytes", size)
		}
		w.finish(10)
	})
}

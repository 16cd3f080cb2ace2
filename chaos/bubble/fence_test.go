package bubble_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// counters is a restore.Sink that keeps the last number of each key and stream.
type counters map[string]int

func (c counters) Key(item *vipkvpb.Item) (err error) {
	c[string(item.Key)], err = strconv.Atoi(string(item.Value))
	return err
}

func (c counters) Record(stream []byte, rec *vipkvpb.Record) (err error) {
	c[string(stream)], err = strconv.Atoi(string(rec.Body))
	return err
}

func (counters) Head([]byte, *vipkvpb.HeadResponse) error     { return nil }
func (counters) Annotation([]byte, *vipkvpb.Annotation) error { return nil }
func (counters) Member([]byte, *vipkvpb.Member) error         { return nil }

// countUp writes rising numbers by puts, appends and transactions over three ranges, whatever the errors, until stop is
// called. stop returns the last acknowledged number of each key and stream.
func countUp(t *testing.T, cl *client.Client) (stop func() counters) {
	ctx, cancel := context.WithCancel(t.Context())
	writes := map[string]func(value []byte) error{
		"put": func(v []byte) error {
			_, err := cl.Put(ctx, []byte("put"), v, client.PutOptions{})
			return err
		},
		"appended": func(v []byte) error {
			_, err := cl.Append(ctx, "appended", []client.Record{{Body: v}}, client.AppendOptions{})
			return err
		},
		"a z committed": func(v []byte) error {
			_, err := cl.Commit(ctx, client.Transaction{
				Mutations: []client.Mutation{{Key: []byte("a"), Value: v}, {Key: []byte("z"), Value: v}},
				Appends:   []client.Append{{Stream: "committed", Records: []client.Record{{Body: v}}}}})
			return err
		},
	}
	var writers sync.WaitGroup
	var mu sync.Mutex
	acknowledged := counters{}
	for names, write := range writes {
		writers.Go(func() {
			for n := 1; ctx.Err() == nil; n++ {
				if write([]byte(strconv.Itoa(n))) == nil {
					mu.Lock()
					for name := range strings.FieldsSeq(names) {
						acknowledged[name] = n
					}
					mu.Unlock()
				}
				time.Sleep(30 * time.Millisecond)
			}
		})
	}
	return func() counters {
		cancel()
		writers.Wait()
		return acknowledged
	}
}

// The state right after a suspension has every write that is ever acknowledged, whichever node is away meanwhile.
func TestSuspensionIsAFence(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a cluster, and five suspensions under faults")
	}
	inBubble(t, func(t *testing.T) {
		w, _, _ := quiet(t, 3)
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		other, err := w.Tenant(ctx, "other")
		must(t, err)
		none := func(string, int) {}
		for i, c := range []struct {
			name          string
			before, after func(tenant string, leader int)
		}{
			{"no fault", none, none},
			{"the leader is cut off from the other nodes", func(_ string, n int) { w.Isolate(n, true) },
				func(string, int) { w.Net.HealAll() }},
			{"the leader is paused, with a slow clock", func(_ string, n int) { w.SetClock(n, -time.Hour); w.Isolate(n, false) },
				func(string, int) { w.Net.HealAll() }},
			{"the leader dies afterwards", none, func(_ string, n int) { w.PowerLoss(n) }},
			{"a range splits afterwards", none, func(tenant string, _ int) {
				_, err := w.Split(ctx, tenant, []byte("p"))
				must(t, err)
			}},
		} {
			name := fmt.Sprint("moved", i)
			cl, err := w.Tenant(ctx, name)
			must(t, err)
			_, err = w.SplitAndWait(ctx, name, []byte("m"), []byte("zz"))
			must(t, err)
			stop := countUp(t, cl)
			w.sleep(time.Second)
			leader, err := w.LeaderOf(ctx, name, []byte("put"))
			must(t, err)

			c.before(name, leader)
			suspended, err := admin.SuspendTenant(ctx, name)
			must(t, err)
			at, err := other.Begin(ctx)
			must(t, err)
			c.after(name, leader)
			write(t, other, c.name)
			w.sleep(4 * time.Second)
			acknowledged := stop()
			w.mend()

			source, err := restore.FromCluster(ctx, admin, name, at)
			must(t, err)
			stored := counters{}
			must(t, source.Copy(ctx, stored))
			source.Close()
			if !suspended.Fenced || len(acknowledged) != 5 || stored["a"] != stored["z"] || stored["a"] != stored["committed"] {
				t.Errorf("%s: fenced %v, acknowledged %v, stored %v", c.name, suspended.Fenced, acknowledged, stored)
			}
			for key, n := range acknowledged {
				if stored[key] < n {
					t.Errorf("%s: %s has %d after the suspension, but %d was acknowledged", c.name, key, stored[key], n)
				}
			}
			_, err = admin.ResumeTenant(ctx, name)
			must(t, err)
			w.sleep(2 * time.Second)
			write(t, cl, "resumed")
		}
		must(t, w.Close())
	})
}

// A suspension fails while one of the tenant's ranges has no quorum, and leaves the tenant suspended.
func TestUnconfirmedFenceIsAnError(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: five nodes")
	}
	inBubble(t, func(t *testing.T) {
		ctx, w := t.Context(), &world{t: t, live: 5}
		var err error
		w.Cluster, err = bubble.New(ctx, 5, options(t))
		must(t, err)
		admin, err := w.Admin(ctx)
		must(t, err)
		_, err = w.Tenant(ctx, "acme")
		must(t, err)
		w.PowerLoss(w.majorityOfLastRange(admin)...)
		w.sleep(5 * time.Second)
		if _, err := admin.SuspendTenant(ctx, "acme"); err == nil || !strings.Contains(err.Error(), "is suspended, but") {
			t.Errorf("a suspension without a quorum: %v", err)
		}
		w.mend()
		if got, err := admin.GetTenant(ctx, "acme"); got.GetPhase() != vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED {
			t.Errorf("after the failure: %v, %v", got, err)
		}
		if got, err := admin.SuspendTenant(ctx, "acme"); !got.GetFenced() {
			t.Errorf("the repetition: %v, %v", got, err)
		}
		must(t, w.Close())
	})
}

// majorityOfLastRange returns two of five nodes without which the last range has no quorum, but the system range has.
func (w *world) majorityOfLastRange(admin *client.Admin) []int {
	for ; ; w.sleep(time.Second) {
		ranges, err := w.Ranges(w.t.Context())
		must(w.t, err)
		system, last := ranges[:1].Replicas(), ranges[len(ranges)-1]
		for n := 1; n <= 5 && len(system) == 3 && len(last.Replicas) == 3; n++ {
			i := slices.IndexFunc(last.Replicas, func(r *vipkvpb.ReplicaInfo) bool { return system[int(r.StoreId)] == 0 })
			if i >= 0 {
				return []int{int(last.Replicas[i].StoreId), int(last.Replicas[(i+1)%3].StoreId)}
			}
			if system[n] == 0 {
				_ = admin.MoveReplica(w.t.Context(), last.Id, last.Replicas[0].StoreId, uint64(n)) // the next look shows the result
				break
			}
		}
	}
}

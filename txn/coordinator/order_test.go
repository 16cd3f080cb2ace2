package coordinator_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
)

// Key b is deleted slowly. Meanwhile c is created, and a Get after that still finds b. So there is no moment at which
// both keys are absent. No snapshot may show such a moment, and no Commit may succeed on it.
func TestGetDoesNotContradictASnapshot(t *testing.T) {
	for name, sawNeither := range map[string]func(*world) bool{
		"Commit": func(w *world) bool {
			_, err := w.whole.Commit(w.t.Context(), tenant, checked(given(write(2, "a", "1"), "b", 0), "c", 0))
			return err == nil
		},
		"BatchGet": func(w *world) bool {
			at, _ := w.clock.Timestamps(w.t.Context(), 1)
			found := 0
			for _, key := range []string{"b", "c"} {
				resp := w.execute(&vipkvpb.BatchGetRequest{Keys: [][]byte{[]byte(key)}, At: uint64(at)})
				found += len(resp.Message.(*vipkvpb.BatchGetResponse).Items)
			}
			return found == 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.execute(&vipkvpb.PutRequest{Key: []byte("b"), Value: []byte("1")})
				began := time.Now()
				w.counting.Engine = watchedLog{w.engine, func(*internalpb.Command) {
					if time.Since(began) == 0 {
						time.Sleep(30 * time.Millisecond) // the replication of the Delete
					}
				}}
				var all sync.WaitGroup
				all.Go(func() { w.execute(&vipkvpb.DeleteRequest{Key: []byte("b")}) })
				time.Sleep(10 * time.Millisecond)
				var neither bool
				all.Go(func() { neither = sawNeither(w) })
				time.Sleep(10 * time.Millisecond)
				w.execute(&vipkvpb.PutRequest{Key: []byte("c"), Value: []byte("1")})
				b := w.read("b")
				all.Wait()
				if neither && b != "" {
					t.Error("b and c were both absent, but b still existed after c was created")
				}
				w.checkClean()
			})
		})
	}
}

// slowConfirm is an engine whose leader has no lease, so that Confirm takes a round of 20 ms.
type slowConfirm struct{ txn.Engine }

func (e slowConfirm) Confirm(ctx context.Context, id proto.RangeID, term uint64) error {
	time.Sleep(20 * time.Millisecond)
	return e.Engine.Confirm(ctx, id, term)
}

// A value is renewed just before it expires, and the renewal is replicated slowly. A Get had looked for writers before
// the renewal began, and took its timestamp after the expiry. It found no value, although the key always had one.
func TestGetDoesNotMissARenewedValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, key := newWorld(t), []byte("b")
		first := w.execute(&vipkvpb.PutRequest{Key: key, Value: key, TtlMs: 15})
		w.counting.Engine = slowConfirm{watchedLog{w.engine, func(*internalpb.Command) {
			time.Sleep(50 * time.Millisecond) // the replication of the renewal
		}}}
		var renewal sync.WaitGroup
		renewal.Go(func() {
			time.Sleep(10 * time.Millisecond)
			version := first.Message.(*vipkvpb.PutResponse).Version
			w.execute(&vipkvpb.PutRequest{Key: key, Value: key, IfVersion: version, TtlMs: 1000})
		})
		if w.read("b") == "" {
			t.Error("the value was renewed in time, but a Get found it expired")
		}
		renewal.Wait()
		w.checkClean()
	})
}

package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// execute carries out a request in one range.
func (w *world) execute(r gproto.Message) *mvcc.Response {
	w.t.Helper()
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: r})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), 4*time.Second)
	defer cancel()
	resp, err := w.Send(ctx, cmd)
	if err != nil {
		w.t.Fatalf("%T: %v", r, err)
	}
	return resp
}

// awaitUnlocked waits like a writer until a key has no intent, but changes nothing.
func (w *world) awaitUnlocked(key string) {
	w.t.Helper()
	w.execute(&vipkvpb.DeleteRangeRequest{Start: []byte(key), End: []byte(key + "\x00"), At: 1})
}

// abandonReadLock commits a transaction that writes a and reads the absent key c, and leaves it unsettled.
func (w *world) abandonReadLock() {
	w.t.Helper()
	dead := w.coordinator(&dying{world: w, left: 3})
	r := given(given(write(1, "a", "1"), "c", 0), "c", 0)
	if _, err := dead.Commit(w.t.Context(), tenant, r); err != nil {
		w.t.Fatal(err)
	}
	dead.Drain()
}

func TestLockOnlyIntentBlocksOnlyWriters(t *testing.T) {
	c := []byte("c")
	for r, waits := range map[gproto.Message]bool{
		&vipkvpb.GetRequest{Key: c}:                   false,
		&vipkvpb.BatchGetRequest{Keys: [][]byte{c}}:   false,
		&vipkvpb.ScanRequest{Start: c}:                false,
		&vipkvpb.ScanRequest{Start: c, Reverse: true}: false,
		given(&vipkvpb.CommitRequest{}, "c", 0):       false,
		&vipkvpb.PutRequest{Key: c}:                   true,
		&vipkvpb.DeleteRequest{Key: c}:                true,
		&vipkvpb.DeleteRangeRequest{Start: c, At: 1}:  true,
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWorld(t), time.Now()
			w.abandonReadLock()
			w.execute(r)
			if took := time.Since(began); (took > 0) != waits {
				t.Errorf("%T took %s", r, took)
			}
			if got := w.readAll(); got != "1" {
				t.Errorf("after recovery: %q", got)
			}
			w.checkClean()
		})
	}
}

// An abandoned lock-only intent is removed even if its key is never written, and leaves no version.
func TestAbandonedLockOnlyIntentIsRemoved(t *testing.T) {
	for name, remove := range map[string]func(*world){
		"garbage collection":  (*world).collect,
		"another transaction": func(w *world) { w.commit(given(write(2, "b", "1"), "c", 0)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.abandonReadLock()
			for _, locked := range []bool{true, false} {
				v := mvcc.AnswerOf[*vipkvpb.VersionsResponse](w.execute(&vipkvpb.VersionsRequest{Key: []byte("c")}))
				if (v.Lock != nil) != locked || len(v.Versions) > 0 {
					t.Errorf("%s: %v", name, v)
				}
				time.Sleep(time.Hour)
				remove(w)
				time.Sleep(time.Second)
			}
			w.checkClean()
		})
	}
}

func TestReadValueExpiresBeforeTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, first := newWorld(t), write(1, "d", "1")
		first.Mutations[0].TtlMs = 500
		r := given(write(2, "ca", "2"), "d", w.commit(first).Version)
		synctest.Wait()
		_, err := w.coordinator(slowPart{w}).Commit(t.Context(), tenant, r)
		if _, ok := errors.AsType[*rpcerr.ConditionFailedError](err); !ok {
			t.Errorf("got %v", err)
		}
	})
}

// Transactions that read the same key do not queue for it, and waste at most one attempt for each coordinator.
func TestHotReadKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newSlowWorld(t), time.Now()
		var attempts atomic.Int32
		counted := intercepted{w, func(cmd *mvcc.Command) error {
			if r, ok := cmd.Message.(*internalpb.PrewriteRequest); ok && r.Digest != nil {
				attempts.Add(1)
			}
			return nil
		}}
		nodes := []*coordinator.Coordinator{w.coordinator(counted), w.coordinator(counted)}
		var all sync.WaitGroup
		for i := range uint64(200) {
			all.Go(func() {
				r := given(write(i, "a", "1"), "c", 0)
				r.Mutations[0].Key = fmt.Append([]byte("a"), i)
				if _, err := nodes[i%2].Commit(t.Context(), tenant, r); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		w.awaitUnlocked("c")
		if took := time.Since(began); took > 30*time.Millisecond || attempts.Load() > 202 {
			t.Errorf("%d attempts in %s", attempts.Load(), took)
		}
	})
}

package coordinator_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A failed coordinator has left an intent on c. A Commit that only reads c met the intent in each attempt, but never
// started its recovery. So it could not commit until another command or garbage collection had met the intent.
func TestCommitIsNotStuckBehindAnAbandonedIntentOnAReadKey(t *testing.T) {
	for name, watch := range map[string]func(r *vipkvpb.CommitRequest, was uint64){
		"condition": func(r *vipkvpb.CommitRequest, was uint64) { given(r, "c", was) },
		"span": func(r *vipkvpb.CommitRequest, was uint64) {
			r.Unchanged = []*vipkvpb.Unchanged{{Start: []byte("c"), End: []byte("d"), Since: was}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				was := w.commit(write(1, "abc", "1")).Version
				synctest.Wait()
				dead := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
					if _, ok := cmd.Message.(*internalpb.PrewriteRequest); !ok || writesPrimary(cmd) {
						return errDead
					}
					return nil
				}})
				_, _ = dead.Commit(t.Context(), tenant, write(2, "bc", "2"))
				dead.Drain()
				time.Sleep(time.Minute) // far beyond the time limit

				r, began := write(3, "a", "3"), time.Now()
				watch(r, was)
				var err error
				for range 6 { // the client's retries
					if _, err = w.whole.Commit(t.Context(), tenant, r); err == nil {
						break
					}
				}
				if took := time.Since(began); err != nil || took > time.Second {
					t.Errorf("after %s: %v", took, err)
				}
				w.read("c") // any command that waits starts the recovery
				w.commit(r)
				w.checkClean()
			})
		})
	}
}

// abandonMany leaves the intents of n transactions of a failed coordinator on keys that begin with "c". Their time
// limits have long passed when it returns.
func abandonMany(w *world, n int) {
	dead := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
		if _, ok := cmd.Message.(*internalpb.PrewriteRequest); !ok || writesPrimary(cmd) {
			return errDead
		}
		return nil
	}})
	for i := range n {
		_, _ = dead.Commit(w.t.Context(), tenant, &vipkvpb.CommitRequest{RequestId: requestID(uint64(100 + i)),
			Mutations: []*vipkvpb.Mutation{{Key: fmt.Appendf(nil, "b%03d", i)}, {Key: fmt.Appendf(nil, "c%03d", i)}}})
	}
	dead.Drain()
	time.Sleep(time.Minute)
}

// A node has failed with many open transactions. A Scan waited 0.4 s for each of them in turn before it started the
// recovery, although all time limits had passed a minute ago.
func TestScanDoesNotWaitForEachAbandonedTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		abandonMany(w, 200)
		scan, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: &vipkvpb.ScanRequest{Start: []byte("c")}})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		_, err = w.Send(t.Context(), scan)
		if took := time.Since(began); err != nil || took > 2*time.Second {
			t.Errorf("after %s: %v", took, err)
		}
		w.checkClean()
	})
}

// The check of a span recovers one transaction in each attempt, and the attempts are 0.1 s apart.
func TestCommitDoesNotRetryForEachAbandonedTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		was := w.commit(write(1, "a", "1")).Version
		abandonMany(w, 200)
		r, began := write(2, "a", "2"), time.Now()
		r.Unchanged = []*vipkvpb.Unchanged{{Start: []byte("c"), End: []byte("d"), Since: was}}
		if _, err := w.whole.Commit(t.Context(), tenant, r); err != nil {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

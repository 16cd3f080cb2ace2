package coordinator_test

import (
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

package coordinator_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A coordinator locks the primary key and stalls. A delayed copy of the same request aborts that attempt and commits.
// The first coordinator then found its condition changed by the copy, and reported that the request had no effect.
func TestCommittedRequestDoesNotFailItsOwnCondition(t *testing.T) {
	for name, watch := range map[string]func(r *vipkvpb.CommitRequest, was uint64){
		"prewrite": func(r *vipkvpb.CommitRequest, was uint64) { checked(given(r, "b", was), "c", 0) },
		"check": func(r *vipkvpb.CommitRequest, was uint64) {
			r.Unchanged = []*vipkvpb.Unchanged{{Start: []byte("b"), End: []byte("c"), Since: was}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, r := newWorld(t), write(2, "ab", "2")
				watch(r, w.commit(write(1, "ab", "1")).Version)
				synctest.Wait()
				resumes := time.Now().Add(5 * time.Second)
				stalled := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
					if !writesPrimary(cmd) {
						time.Sleep(time.Until(resumes))
					}
					if _, ok := cmd.Message.(*internalpb.KeepAliveRequest); ok {
						return errDead
					}
					return nil
				}})
				var copied sync.WaitGroup
				copied.Go(func() {
					time.Sleep(time.Second)
					w.commit(r)
					w.execute(&vipkvpb.PutRequest{Key: []byte("b"), Value: []byte("3")})
				})
				resp, err := stalled.Commit(t.Context(), tenant, r)
				copied.Wait()
				if got := w.readAll(); got != "23" || !resp.GetDuplicate() {
					t.Errorf("%v, %v, and the keys have %q", resp, err, got)
				}
				stalled.Drain()
				w.checkClean()
			})
		})
	}
}

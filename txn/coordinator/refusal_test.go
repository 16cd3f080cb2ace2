package coordinator_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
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

// One range committed a request with a long first key, but its answer was lost. After a split, the coordinator refused
// the retry as too large, which tells the client that the request has no effect.
func TestCommittedRequestIsNotTooLargeAfterASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, r := newWorld(t), write(1, "c", "1")
		r.Mutations[0].Key = bytes.Repeat([]byte("c"), mvcc.MaxKeyBytes)
		for i := range 5000 {
			r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "d%d", i)})
		}
		cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: r})
		if err != nil {
			t.Fatal(err)
		}
		if cmd.Oversized {
			return // the router passes each attempt to a coordinator
		}
		w.execute(r)
		w.split("d")
		if _, err := w.whole.Commit(t.Context(), tenant, r); rpcerr.ProvesNoEffect(err, r) {
			t.Errorf("the retry of a committed request: %v", err)
		}
	})
}

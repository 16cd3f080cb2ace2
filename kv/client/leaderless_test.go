package client_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func noLeader() error {
	return rpcerr.Encode(&rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: 7}})
}

// The successes of other calls do not let the calls of a range without a leader retry at will. They go on when it is back.
func TestCallsThatWaitForARangeRetryRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Int32
		back := time.Now().Add(8 * time.Second)
		n := behindBalancer()
		n.script = func(method string, _ grpc.ServerStream) (bool, error) {
			if method != vipkvpb.KV_Put_FullMethodName || time.Now().After(back) {
				return false, nil
			}
			refused.Add(1)
			return true, noLeader()
		}
		c := n.connect(t, client.Options{Timeout: 12 * time.Second})
		var puts sync.WaitGroup
		for range 100 {
			puts.Go(func() {
				if _, err := c.Put(t.Context(), []byte("k"), nil, client.PutOptions{}); err != nil {
					t.Error(err)
				}
			})
		}
		offerGets(t, c, 8, 100)
		if puts.Wait(); refused.Load() > 300 {
			t.Errorf("100 calls have made %d attempts", refused.Load())
		}
	})
}

func TestErrorNamesTheRangeAlthoughTheLastAttemptGetsNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		var puts atomic.Int32
		n.script = func(method string, s grpc.ServerStream) (bool, error) {
			if method != vipkvpb.KV_Put_FullMethodName {
				return false, nil
			}
			if puts.Add(1) == 1 {
				return true, noLeader()
			}
			<-s.Context().Done()
			return true, s.Context().Err()
		}
		_, err := n.connect(t, client.Options{}).Put(t.Context(), []byte("k"), nil, client.PutOptions{})
		if _, unknown := errors.AsType[*rpcerr.AmbiguousError](err); !unknown || !strings.Contains(err.Error(), "range 7: no known leader") {
			t.Errorf("got %v", err)
		}
	})
}

func TestLoopsThatWaitForARangeLetOthersStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		n.script = func(method string, s grpc.ServerStream) (bool, error) {
			switch method {
			case vipkvpb.Watch_Subscribe_FullMethodName:
				for req := new(vipkvpb.SubscribeRequest); s.RecvMsg(req) == nil; {
					for _, start := range req.Start {
						s.SendMsg(&vipkvpb.SubscribeResponse{Events: []*vipkvpb.WatchEvent{{Ids: []uint64{start.Id}, Sync: true}}})
					}
				}
				return true, nil
			case vipkvpb.Conversations_Inbox_FullMethodName:
				if req := new(vipkvpb.InboxRequest); s.RecvMsg(req) != nil || req.User == "stuck" {
					return true, noLeader()
				}
				return true, s.SendMsg(&vipkvpb.InboxResponse{Token: []byte("t")})
			}
			return false, nil
		}
		c, live := n.connect(t, client.Options{}), make(chan struct{}, 1)
		follow := func(user string, o client.FollowOptions) {
			for range c.FollowInbox(t.Context(), user, new(client.FollowState), o) {
			}
		}
		for range 40 {
			go follow("stuck", client.FollowOptions{})
		}
		<-time.After(time.Second)
		go follow("ada", client.FollowOptions{OnLive: func() { live <- struct{}{} }})
		select {
		case <-live:
		case <-time.After(100 * time.Millisecond):
			t.Error("the loop of a user with healthy ranges has not started")
		}
	})
}

// A tenant's quota may be raised long before its debt is paid at the old rate.
func TestThrottledWatchDoesNotSleepForTheWholeAdvisedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		var calls atomic.Int32
		n.script = func(method string, s grpc.ServerStream) (bool, error) {
			req := new(vipkvpb.SubscribeRequest)
			if method != vipkvpb.Watch_Subscribe_FullMethodName || calls.Add(1) > 1 || s.RecvMsg(req) != nil {
				return false, nil
			}
			s.SendMsg(&vipkvpb.SubscribeResponse{Events: []*vipkvpb.WatchEvent{{Ids: []uint64{req.Start[0].Id}}}})
			return true, rpcerr.Encode(rpcerr.Throttled("the tenant has used its quota", 30*time.Minute))
		}
		c, began := n.connect(t, client.Options{}), time.Now()
		for _, err := range c.Watch(t.Context(), client.Stream("s"), client.WatchOptions{}) {
			if err != nil || calls.Load() > 1 {
				if err != nil || time.Since(began) > 6*time.Second {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
				break
			}
		}
	})
}

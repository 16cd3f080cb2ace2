package pipe

import (
	"context"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Gets share a goroutine, but each has its own deadline and cancellation, and none waits for another.
func TestWaitingGetHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type end struct {
			after time.Duration
			err   error
		}
		var mu sync.Mutex
		began, ends := time.Now(), map[uint64]end{}
		s := NewServer(func(ctx context.Context, r *Request) (Response, error) {
			r.MarkCharged()
			if string(r.Request) == "wait" {
				derived, cancel := context.WithTimeout(ctx, time.Hour)
				defer cancel()
				<-derived.Done()
			}
			mu.Lock()
			defer mu.Unlock()
			ends[r.Id] = end{time.Since(began), ctx.Err()}
			return Response{}, nil
		})
		defer s.Drain()
		call := func(id uint64, request string) *vipkvpb.Call {
			return &vipkvpb.Call{Id: id, Method: vipkvpb.KV_Get_FullMethodName,
				TimeoutMs: 1000, Request: []byte(request)}
		}
		f := &fake{ctx: t.Context(), calls: []*vipkvpb.Calls{
			{Calls: []*vipkvpb.Call{call(1, ""), call(2, "wait"), call(3, ""),
				call(4, "wait"), call(5, "wait"), call(6, ""), {Id: 4}}},
			{Calls: []*vipkvpb.Call{{Id: 5}}},
		}}
		if err := s.Connect(f); err != nil {
			t.Fatal(err)
		}
		want := map[uint64]end{1: {}, 2: {time.Second, context.DeadlineExceeded}, 3: {},
			4: {0, context.Canceled}, 5: {0, context.Canceled}, 6: {}}
		if !maps.Equal(ends, want) || len(f.answers) != len(want) {
			t.Errorf("%d answers; the calls ended with %v, want %v", len(f.answers), ends, want)
		}
	})
}

package gateway

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/fair"
)

// The node's clock moves only when the test says so, and its commits end only at the end.
func TestOverloadedNodeShedsOnlyNewWorkOfTheLoudTenant(t *testing.T) {
	const running, queued = 256, 800
	var clock, executed atomic.Int64
	scheduler := fair.New(fair.Config{Clock: func() time.Duration { return time.Hour + time.Duration(clock.Load()) }})
	s := serveWith(t, func(c *admission.Config) { c.RequestsMax, c.DeadlineMax, c.Scheduler = 4096, time.Hour, scheduler })
	var onPipe atomic.Bool
	s.admitting.pipes.Refuse = func(ctx context.Context, r *pipe.Request, deadline time.Time) error {
		onPipe.Store(true)
		return s.admitting.refusePiped(ctx, r, deadline)
	}
	pass := func(d time.Duration) {
		clock.Add(int64(d))
		scheduler.Load() // makes a tick
	}
	release := make(chan struct{})
	s.kv.committing = func() {
		executed.Add(1)
		<-release
	}
	endCommits := sync.OnceFunc(func() { close(release) })
	defer endCommits()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	of := func(tenant string) context.Context {
		return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+tenant)
	}
	loud, unary, piped := of("tenant1"), vipkvpb.NewKVClient(s.dial()), pipe.New(s.dial())
	defer piped.Close()
	s.until("a call on a pipe", func() bool {
		_, err := vipkvpb.NewKVClient(piped).Put(loud, &vipkvpb.PutRequest{})
		return err == nil && onPipe.Load()
	})

	pass(time.Minute) // the node forgets how fast those calls were
	pass(time.Minute)

	var calls sync.WaitGroup
	for i := range running + queued {
		calls.Go(func() { // each kind of call has a queue of its own
			if _, err := []vipkvpb.KVClient{unary, vipkvpb.NewKVClient(piped)}[i%2].Commit(loud, &vipkvpb.CommitRequest{}); err != nil {
				t.Errorf("a call of the burst: %v", err)
			}
		})
	}
	s.until("the burst has arrived", func() bool { return scheduler.CallCounts().Queued == queued })
	impatient, hangUp := context.WithCancel(loud)
	calls.Go(func() { _, _ = unary.Commit(impatient, &vipkvpb.CommitRequest{}) })
	s.until("one more call waits", func() bool { return scheduler.CallCounts().Queued == queued+1 })
	pass(210 * time.Millisecond)
	hangUp()
	s.until("that call has left", func() bool { return s.control.InProgress() == running+queued })

	for _, conn := range []grpc.ClientConnInterface{piped, piped, s.dial()} {
		_, err := vipkvpb.NewKVClient(conn).Commit(loud, &vipkvpb.CommitRequest{})
		if err = rpcerr.Decode(err); !rpcerr.IsOverloaded(err) || rpcerr.PauseOf(err) == 0 {
			t.Errorf("a further commit: %v", err)
		}
		pass(90 * time.Millisecond)
	}
	if _, err := unary.Commit(loud, &vipkvpb.CommitRequest{}); !scheduler.Overloaded() || !rpcerr.IsOverloaded(rpcerr.Decode(err)) {
		t.Errorf("a commit that needs no goroutine: %v", err)
	}
	_, err := vipkvpb.NewKVClient(piped).Put(loud, &vipkvpb.PutRequest{}, pipe.Backlog{Unsent: 7})
	if !rpcerr.IsOverloaded(rpcerr.Decode(err)) || piped.Window() == 0 || scheduler.CallCounts().Unsent != 7 {
		t.Errorf("a put on the pipe: %v, with the window %d; counts %+v", err, piped.Window(), scheduler.CallCounts())
	}
	if _, err := unary.Put(of("tenant2"), &vipkvpb.PutRequest{}); err != nil {
		t.Errorf("a put of the quiet tenant: %v", err)
	}
	_, unlockErr := unary.Lock(loud, &vipkvpb.LockRequest{Key: []byte("k"), Release: true})
	_, progressErr := unary.Progress(loud, &vipkvpb.ProgressRequest{})
	if status.Code(unlockErr) != codes.FailedPrecondition || status.Code(progressErr) != codes.Unimplemented {
		t.Errorf("calls that end work have not reached their handlers: %v; %v", unlockErr, progressErr)
	}
	endCommits()
	if calls.Wait(); executed.Load() != running+queued {
		t.Errorf("%d commits were executed, and %d admitted", executed.Load(), running+queued)
	}
}

package admission

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/fair"
)

// This file passes the unary calls of tenants through the node's limit on running calls (fair.Scheduler.Start). Streams,
// and the calls of operators and of other nodes, never wait for it.

// Piped describes how a call has come on a pipe.
type Piped struct {
	Sent   time.Time // when the client has sent it, at the latest
	Unsent uint32    // vipkvpb.Call.Unsent
	Late   bool      // vipkvpb.Call.Late
}

// loadClass says how the limit treats a call.
type loadClass uint8

const (
	ordinary loadClass = iota
	// An exempt call is a stream, or ends work, keeps it alive or directs it, and costs little.
	exempt
	// A call that waits for a lock takes its turn, but does not count while it runs.
	waits
	// A call that may wait for changes counts while it reads; see Pause.
	polls
	// Background work pauses while the node sheds load, and is then ordinary.
	background
)

// loadClassOfMethod returns the class of a method's calls, unless loadClassOfRequest changes it.
func loadClassOfMethod(name string) loadClass {
	if !strings.HasPrefix(name, "/vipkv.") {
		return exempt
	}
	switch name {
	case vipkvpb.Pipe_Connect_FullMethodName, vipkvpb.Pipe_Share_FullMethodName, vipkvpb.Watch_Subscribe_FullMethodName,
		vipkvpb.KV_Lock_FullMethodName, vipkvpb.KV_Progress_FullMethodName, vipkvpb.KV_Locate_FullMethodName,
		vipkvpb.KV_SetBarrier_FullMethodName, vipkvpb.KV_ReleaseBarrier_FullMethodName, vipkvpb.Watch_RegisterConsumer_FullMethodName:
		return exempt
	case vipkvpb.Conversations_Import_FullMethodName, vipkvpb.Conversations_ImportWithLabels_FullMethodName:
		return background
	case vipkvpb.Conversations_Inbox_FullMethodName, vipkvpb.Watch_Changes_FullMethodName:
		return polls
	}
	return ordinary
}

func loadClassOfRequest(ofMethod loadClass, request any) loadClass {
	if r, ok := request.(*vipkvpb.LockRequest); ok {
		cheap := len(r.Turn.GetReads())+len(r.Turn.GetWrites())+len(r.Turn.GetScans()) <= 100
		if !r.Release && !r.Renew && len(r.Holds) == 0 || !cheap {
			return waits
		}
	}
	return ofMethod
}

// loadShare is the part of a Share that concerns the limit.
type loadShare struct {
	ctx     context.Context // nil unless the call may have to wait
	class   loadClass
	answers *answerSizes // of the method
	running atomic.Bool  // StepAside may clear it from another goroutine
	call    fair.Call
}

// screen refuses an authenticated call of a tenant if the node has no room for it. Its request has not been read.
func (s *Share) screen(ctx context.Context, began time.Time) error {
	scheduler := s.control.cfg.Scheduler
	if scheduler == nil || s.call.Stream {
		return nil
	}
	by := fair.Caller{Tenant: s.Principal.Tenant(), User: s.Principal.User(), Writes: s.Rule.Writes, HidesDeadline: s.call.HidesDeadline,
		Bytes: s.load.answers.predict(s.Principal.Tenant())}
	if piped := s.call.Piped; !piped.Sent.IsZero() {
		by.Window, by.Age, by.Unsent, by.Late = &s.call.From.window, max(0, began.Sub(piped.Sent)), piped.Unsent, piped.Late
	}
	s.load.ctx = ctx
	s.load.call.Init(by)
	return s.screenCall()
}

// giveWay is the first step of a loud tenant's call, before its request is decoded.
func (s *Share) giveWay() {
	if s.load.ctx != nil && s.load.class != exempt {
		s.control.cfg.Scheduler.Step(s.load.ctx, s.Principal.Tenant())
	}
}

func (s *Share) screenCall() error {
	if s.load.ctx == nil || s.load.class == exempt {
		return nil
	}
	deadline, _ := s.load.ctx.Deadline()
	return s.control.cfg.Scheduler.Screen(&s.load.call, deadline)
}

// weigh records that the request takes n bytes. It refuses a large one for which the node has no room, so that it need not be
// read or decoded.
func (s *Share) weigh(n int64) error {
	if s.load.running.Load() || !s.load.call.Grow(int(n)) {
		return nil
	}
	return s.screenCall()
}

// startRunning waits until the node has room for the call, unless it runs already. request is nil if it is not at hand.
func (s *Share) startRunning(request any) error {
	scheduler, ctx, class := s.control.cfg.Scheduler, s.load.ctx, loadClassOfRequest(s.load.class, request)
	if ctx == nil || class == exempt || s.load.running.Load() {
		return nil
	}
	if class == background && scheduler.Shedding() {
		if err := scheduler.Yield(ctx); err != nil {
			return err
		}
	}
	if err := scheduler.Start(ctx, &s.load.call); err != nil {
		return err
	}
	if s.load.running.Store(true); class == waits {
		s.stopRunning(false)
	}
	return nil
}

// stopRunning gives the call's room to the next call, if it holds any.
func (s *Share) stopRunning(served bool) {
	if s.load.running.Swap(false) {
		s.control.cfg.Scheduler.Finish(&s.load.call, served)
	}
}

// pollKey finds the *Share in the context of a call of the class polls.
type pollKey struct{}

// Pause gives up the room of a call that is about to wait for changes. Only the call's own goroutine may use it.
func Pause(ctx context.Context) {
	if s, ok := ctx.Value(pollKey{}).(*Share); ok {
		s.stopRunning(true)
	}
}

// Resume waits until a call has room to read again after Pause. It returns the errors of fair.Scheduler.Start.
func Resume(ctx context.Context) error {
	if s, ok := ctx.Value(pollKey{}).(*Share); ok {
		return s.startRunning(nil)
	}
	return nil
}

// isResult reports whether a call that fails with the code was carried out, as one whose condition did not hold.
func isResult(code codes.Code) bool {
	switch code {
	case codes.Canceled, codes.DeadlineExceeded, codes.Unavailable, codes.Unknown, codes.ResourceExhausted, codes.InvalidArgument:
		return false
	}
	return true
}

// Window returns how many calls the client should have in progress on the call's connection, or 0 for any number.
func (s *Share) Window() uint32 { return s.call.From.window.Size() }

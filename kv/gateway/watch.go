package gateway

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/gateway/consumer"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// silenceMax is the time after which Subscribe sends a message even without events.
const silenceMax = 4 * time.Second

// Watches is the Watch service. Like a Gateway, it must be registered so that its calls pass admission.
type Watches struct {
	vipkvpb.UnimplementedWatchServer
	Hub       *watch.Hub
	Consumers *consumer.Registry
	Control   *admission.Control
}

// Changes implements vipkvpb.WatchServer.
func (w *Watches) Changes(ctx context.Context, req *vipkvpb.ChangesRequest) (*vipkvpb.ChangesResponse, error) {
	from := ctx.Value(callerKey{}).(*caller)
	replaced := false
	resp, err := w.Hub.Changes(ctx, from.principal.Tenant(), req, func(ctx context.Context) error {
		p, err := w.Control.Recheck(ctx, from.Call)
		if err != nil {
			return err
		}
		if replaced = p.Tenant() != from.principal.Tenant(); replaced {
			return errReplaced()
		}
		return w.Control.Permits(p, vipkvpb.Watch_Changes_FullMethodName, req)
	})
	err = gapIfCopied(from.principal, err)
	if gap, ok := errors.AsType[*rpcerr.GapError](err); ok && req.Resync && !replaced {
		return w.Hub.Resync(ctx, from.principal.Tenant(), req, gap)
	}
	return resp, err
}

// shareKey finds the *admission.Share in the context of a streaming call.
type shareKey struct{}

// subscriber is one call of Subscribe.
type subscriber struct {
	*watch.Subscription
	control *admission.Control
	share   *admission.Share
	stream  vipkvpb.Watch_SubscribeServer

	checkedAt, sentAt time.Time // used only by the sending goroutine

	mu        sync.Mutex
	principal authz.Principal // as of the last check
}

// Subscribe implements vipkvpb.WatchServer. It goes on after the client has closed its side.
func (w *Watches) Subscribe(stream vipkvpb.Watch_SubscribeServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	share := ctx.Value(shareKey{}).(*admission.Share)
	if err := share.WaitForChanges(); err != nil {
		return err
	}
	s := &subscriber{control: w.Control, share: share, stream: stream, principal: share.Principal,
		checkedAt: time.Now(), sentAt: time.Now()}
	s.Subscription = w.Hub.Subscribe(share.Principal.Tenant(), share.WatchBudget(), s.describe)
	defer s.Close()
	received := make(chan struct{})
	go func() { // ends with the stream
		defer close(received)
		if err := s.receive(ctx); !errors.Is(err, io.EOF) {
			cancel(err)
		}
	}()
	cancel(s.send(ctx))
	// The share must not end while a message is being received. Only the stream's end unblocks that.
	err := context.Cause(ctx)
	endStream(ctx, share.ErrorForCaller(err))
	<-received
	return err
}

func (s *subscriber) describe(err error) *vipkvpb.WatchError {
	err = s.share.ErrorForCaller(gapIfCopied(s.share.Principal, err))
	s.share.RecordRefusal(err)
	out := &vipkvpb.WatchError{Code: uint32(status.Code(err)), Message: status.Convert(err).Message()}
	if typed, ok := rpcerr.Decode(err).(rpcerr.Error); ok {
		out.Detail = typed.Detail()
	}
	return out
}

func (s *subscriber) permit(start *vipkvpb.WatchStart) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.control.Permits(s.principal, vipkvpb.Watch_Subscribe_FullMethodName, start)
}

func (s *subscriber) receive(ctx context.Context) error {
	for {
		req, err := s.stream.Recv()
		if err != nil {
			return err
		}
		for _, id := range req.Cancel {
			s.Cancel(id)
		}
		for _, c := range req.Credit {
			s.Credit(c.GetId(), int(c.GetBytes()))
		}
		if len(req.Start) > 0 {
			if err := s.start(ctx, req.Start); err != nil {
				return err
			}
		}
	}
}

func (s *subscriber) start(ctx context.Context, starts []*vipkvpb.WatchStart) error {
	current := func() authz.Principal {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.principal
	}
	before := current()
	err := s.Start(ctx, starts, func(start *vipkvpb.WatchStart) error {
		if err := s.permit(start); err != nil {
			return err
		}
		return s.share.BillWatch(ctx, nil, 0)
	})
	if current() != before { // the review of the new role may have missed a watch
		s.Review(s.permit)
	}
	return err
}

func (s *subscriber) send(ctx context.Context) error {
	for {
		events, err := s.Next(ctx, watch.CheckInterval-time.Since(s.checkedAt))
		if err != nil {
			return err
		}
		resp := &vipkvpb.SubscribeResponse{Events: events}
		if err := s.admit(ctx, resp); err != nil {
			return err
		}
		if len(events) > 0 || time.Since(s.sentAt) >= silenceMax {
			if err := s.stream.Send(resp); err != nil {
				return err
			}
			s.sentAt = time.Now()
		}
	}
}

// admit checks the caller if that is due, and waits until the tenant's quota allows the message.
func (s *subscriber) admit(ctx context.Context, resp *vipkvpb.SubscribeResponse) error {
	free := !slices.ContainsFunc(resp.Events, func(e *vipkvpb.WatchEvent) bool { return len(e.Changes) > 0 })
	for {
		if err := s.check(ctx); err != nil || free {
			return err
		}
		err := s.share.BillWatch(ctx, resp, gproto.Size(resp))
		if rpcerr.RetryOf(err) != rpcerr.Later {
			return err
		}
		if err := (wait.Real{}).Sleep(ctx, min(max(rpcerr.PauseOf(err), time.Millisecond), watch.CheckInterval)); err != nil {
			return err
		}
	}
}

// check authenticates the caller again once in each watch.CheckInterval, and then reports the progress of idle watches.
func (s *subscriber) check(ctx context.Context) error {
	if time.Since(s.checkedAt) < watch.CheckInterval {
		return nil
	}
	late := time.Since(s.checkedAt) > 2*watch.CheckInterval // the reader has held up a message
	limited, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	p, err := s.control.Recheck(limited, ctx.Value(callerKey{}).(*caller).Call)
	if err != nil {
		return err
	}
	if p.Tenant() != s.share.Principal.Tenant() {
		return errReplaced()
	}
	s.mu.Lock()
	changed := p != s.principal
	s.principal = p
	s.mu.Unlock()
	if changed && late {
		// The queued events may be from long after the change, also those of watches that were cancelled since.
		return status.Error(codes.Unavailable, "the role has changed while the reader was behind; continue from the last token")
	}
	if changed {
		s.Review(s.permit)
	}
	s.checkedAt = time.Now()
	s.Progress()
	return nil
}

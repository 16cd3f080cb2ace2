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

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/gateway/consumer"
	"github.com/vipkv/vipkv/kv/gateway/online"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/codec"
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
	Online    *online.Service // needed for Subscribe and Conversations.Inbox
	Consumers *consumer.Registry
	Control   *admission.Control
}

// Changes implements vipkvpb.WatchServer.
func (w *Watches) Changes(ctx context.Context, req *vipkvpb.ChangesRequest) (*vipkvpb.ChangesResponse, error) {
	from := ctx.Value(callerKey{}).(*caller)
	replaced := false
	room := watch.Room{Pause: admission.Pause, Resume: admission.Resume}
	resp, err := w.Hub.Changes(ctx, from.principal.Tenant(), req, room, func(ctx context.Context) error {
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
	if err == nil {
		resp.BranchedAt = branchedAt(from.principal.Branch(), req.Token)
	}
	return resp, err
}

// shareKey finds the *admission.Share in the context of a streaming call.
type shareKey struct{}

// subscriber is one call of Subscribe.
type subscriber struct {
	*watch.Subscription
	inboxes *online.Session
	control *admission.Control
	share   *admission.Share
	write   func(*vipkvpb.SubscribeResponse) error

	checkedAt, sentAt time.Time // used only by the sending goroutine

	mu        sync.Mutex
	principal authz.Principal // as of the last check
}

// Subscribe implements vipkvpb.WatchServer. It goes on after the client has closed its side.
func (w *Watches) Subscribe(stream vipkvpb.Watch_SubscribeServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	share := ctx.Value(shareKey{}).(*admission.Share)
	s, err := w.newSubscriber(share, stream.Send)
	if err != nil {
		return err
	}
	defer s.close()
	received := make(chan struct{})
	go func() { // ends with the stream
		defer close(received)
		if err := s.receive(ctx, stream); !errors.Is(err, io.EOF) {
			cancel(err)
		}
	}()
	cancel(s.send(ctx))
	// The share must not end while a message is being received. Only the stream's end unblocks that.
	err = context.Cause(ctx)
	endStream(ctx, share.ErrorForCaller(err))
	<-received
	return err
}

// newSubscriber returns a subscriber without watches, which must be closed.
func (w *Watches) newSubscriber(share *admission.Share, write func(*vipkvpb.SubscribeResponse) error) (*subscriber, error) {
	if err := share.WaitForChanges(); err != nil {
		return nil, err
	}
	s := &subscriber{control: w.Control, share: share, write: write, principal: share.Principal,
		checkedAt: time.Now(), sentAt: time.Now()}
	s.Subscription = w.Hub.Subscribe(share.Principal.Tenant(), share.WatchBudget(), s.describe)
	s.inboxes = s.openInboxes(w.Online)
	return s, nil
}

func (s *subscriber) close() {
	s.inboxes.Close()
	s.Close()
}

func (s *subscriber) current() authz.Principal {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.principal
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
	return s.control.Permits(s.current(), vipkvpb.Watch_Subscribe_FullMethodName, start)
}

func (s *subscriber) receive(ctx context.Context, stream vipkvpb.Watch_SubscribeServer) error {
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, id := range req.Cancel {
			s.Cancel(id)
			s.inboxes.Cancel(id)
		}
		for _, c := range req.Credit {
			s.Credit(c.GetId(), int(c.GetBytes()))
			s.inboxes.Credit(c.GetId(), int(c.GetBytes()))
		}
		if len(req.Start) > 0 {
			if err := s.start(ctx, req.Start); err != nil {
				return err
			}
		}
	}
}

func (s *subscriber) start(ctx context.Context, starts []*vipkvpb.WatchStart) error {
	if len(starts) > watch.WatchesMax {
		return rpcerr.TooLarge("number of watches", len(starts), watch.WatchesMax)
	}
	defer s.review(s.current()) // the review of a new role may have missed a watch
	for _, start := range starts {
		if !isInbox(start) {
			continue
		}
		if taken, _ := s.has(start.Id); taken {
			return errTakenID()
		}
		if err := s.startInbox(ctx, start); err != nil {
			return err
		}
	}
	if starts = slices.DeleteFunc(starts, isInbox); len(starts) == 0 {
		return nil
	}
	for _, start := range starts {
		if taken, _ := s.inboxes.Has(start.GetId()); taken {
			return errTakenID()
		}
	}
	return s.Start(ctx, starts, func(start *vipkvpb.WatchStart) error { return s.admitStart(ctx, start) })
}

func errTakenID() error { return rpcerr.Invalid("id", "is that of another watch") }

// has reports whether any watch of the call has this id, and returns their number.
func (s *subscriber) has(id uint64) (found bool, watches int) {
	found, watches = s.Has(id)
	ofInbox, inboxes := s.inboxes.Has(id)
	return found || ofInbox, watches + inboxes
}

// admitStart returns the error with which a watch is refused, or charges its start.
func (s *subscriber) admitStart(ctx context.Context, start *vipkvpb.WatchStart) error {
	if err := s.permit(start); err != nil {
		return err
	}
	if _, n := s.has(0); n >= watch.WatchesMax {
		return rpcerr.TooLarge("number of watches", n+1, watch.WatchesMax)
	}
	return s.share.BillWatch(ctx, nil, 0)
}

func (s *subscriber) send(ctx context.Context) error {
	for {
		events, err := s.Next(ctx, watch.CheckInterval-time.Since(s.checkedAt))
		if err == nil {
			err = s.sendEvents(ctx, events)
		}
		if err == nil { // in a message of their own, because both together may be too large
			err = s.sendEvents(ctx, s.inboxes.Take())
		}
		if err != nil {
			return err
		}
	}
}

func (s *subscriber) sendEvents(ctx context.Context, events []*vipkvpb.WatchEvent) error {
	resp := &vipkvpb.SubscribeResponse{Events: events}
	if err := s.admit(ctx, resp); err != nil || len(events) == 0 && time.Since(s.sentAt) < silenceMax {
		return err
	}
	err := s.write(resp)
	s.sentAt = time.Now()
	return err
}

// admit checks the caller if that is due, and waits until the tenant's quota allows the message.
func (s *subscriber) admit(ctx context.Context, resp *vipkvpb.SubscribeResponse) error {
	free := !slices.ContainsFunc(resp.Events, func(e *vipkvpb.WatchEvent) bool { return len(e.Changes) > 0 })
	for {
		if err := s.check(ctx); err != nil || free {
			return err
		}
		err := s.share.BillWatch(ctx, resp, codec.Size(resp))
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
	before := s.principal
	s.principal = p
	s.mu.Unlock()
	if p != before && late {
		// The queued events may be from long after the change, also those of watches that were cancelled since.
		return status.Error(codes.Unavailable, "the role has changed while the reader was behind; continue from the last token")
	}
	s.review(before)
	s.checkedAt = time.Now()
	s.Progress()
	return nil
}

package clienttest

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	waitMsMax = 30_000
	// progressInterval is how often a watch without changes gets a newer token.
	progressInterval = time.Second
)

type watchServer struct {
	vipkvpb.UnimplementedWatchServer
	*node
	intercept grpc.UnaryServerInterceptor // for the start of each watch
}

func (n *watchServer) Changes(ctx context.Context, r *vipkvpb.ChangesRequest) (res *vipkvpb.ChangesResponse, err error) {
	token := r.Token
	err = n.longPoll(ctx, r.WaitMs, func(s *store, t *tenant) (bool, error) {
		p, err := t.startOf(s, r.Target, token, r.InitialState)
		if err != nil {
			return false, err
		}
		res = t.changes.read(s, &p, r)
		token = res.Token
		return len(res.Changes) > 0, nil
	})
	return res, err
}

// longPoll calls f as the caller's tenant, and again after each of its changes, until f has found something or waitMs has
// passed.
func (n *node) longPoll(ctx context.Context, waitMs uint32, f func(*store, *tenant) (found bool, err error)) error {
	if waitMs > waitMsMax {
		return rpcerr.TooLarge("wait_ms", int(waitMs), waitMsMax)
	}
	timer := time.NewTimer(time.Duration(waitMs) * time.Millisecond)
	defer timer.Stop()
	for {
		var found bool
		var grown <-chan struct{}
		err := n.asTenant(ctx, func(s *store, t *tenant) (err error) {
			found, err = f(s, t)
			grown = t.changes.grown
			return err
		})
		if err != nil || found {
			return err
		}
		select {
		case <-grown:
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

// subscribed is one watch of a call of Subscribe.
type subscribed struct {
	tenant  *tenant
	request *vipkvpb.ChangesRequest
	at      position
	window  int         // see WatchStart.window_bytes
	owed    int         // the bytes that the client has not given back
	inbox   *inboxWatch // if the target is one
}

func (n *watchServer) Subscribe(call vipkvpb.Watch_SubscribeServer) error {
	ctx, cancel := context.WithCancelCause(call.Context())
	defer cancel(nil)
	requests := make(chan *vipkvpb.SubscribeRequest)
	go func() { // ends with the call
		for ctx.Err() == nil {
			r, err := call.Recv()
			if err != nil {
				if !errors.Is(err, io.EOF) { // the watches outlast the client's half of the call
					cancel(err)
				}
				return
			}
			select {
			case requests <- r:
			case <-ctx.Done():
			}
		}
	}()
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	watches := map[uint64]*subscribed{}
	for grown := (<-chan struct{})(nil); ; {
		res, progress := &vipkvpb.SubscribeResponse{}, false
		select {
		case r := <-requests:
			res.Events = n.handle(ctx, watches, r)
		case <-grown:
		case <-ticker.C:
			progress = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if grown = n.collect(watches, progress, res); len(res.Events) == 0 && !progress {
			continue
		}
		if err := call.Send(res); err != nil {
			return err
		}
	}
}

// handle starts, credits and cancels watches. It returns the first event of each new one.
func (n *watchServer) handle(ctx context.Context, watches map[uint64]*subscribed, r *vipkvpb.SubscribeRequest) (events []*vipkvpb.WatchEvent) {
	for _, start := range r.Start {
		w := &subscribed{request: &vipkvpb.ChangesRequest{Target: start.Target, KeysOnly: start.KeysOnly}, window: int(start.WindowBytes)}
		info := &grpc.UnaryServerInfo{FullMethod: vipkvpb.Watch_Subscribe_FullMethodName}
		_, err := n.intercept(ctx, start, info, func(ctx context.Context, _ any) (any, error) {
			return nil, n.asTenant(ctx, func(s *store, t *tenant) (err error) {
				if w.tenant = t; isInbox(start.Target) {
					return w.startInbox(s, holderOf(ctx), start)
				}
				w.at, err = t.startOf(s, start.Target, start.Token, start.InitialState)
				return err
			})
		})
		event := &vipkvpb.WatchEvent{Ids: []uint64{start.Id}}
		if events = append(events, event); err != nil {
			event.Error = watchError(err)
			continue
		}
		if watches[start.Id], event.Sync = w, w.inbox != nil; !event.Sync {
			event.Token = w.at.token()
		}
		if !w.at.Loading {
			event.Resolved = w.at.At
		}
	}
	for _, credit := range r.Credit {
		if w := watches[credit.Id]; w != nil {
			w.owed -= int(credit.Bytes)
		}
	}
	for _, id := range r.Cancel {
		delete(watches, id)
	}
	return events
}

func watchError(err error) *vipkvpb.WatchError {
	s := status.Convert(err)
	out := &vipkvpb.WatchError{Code: uint32(s.Code()), Message: s.Message()}
	if typed, ok := errors.AsType[rpcerr.Error](rpcerr.Decode(err)); ok {
		out.Detail = typed.Detail()
	}
	return out
}

// collect adds the new changes of the watches to res. With progress, it also adds events without changes. It returns a
// channel that is closed when there may be more.
func (n *watchServer) collect(watches map[uint64]*subscribed, progress bool, res *vipkvpb.SubscribeResponse) (grown <-chan struct{}) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	size, more := 0, false
	for id, w := range watches {
		if grown = w.tenant.changes.grown; w.inbox == nil && w.window != 0 && w.owed >= w.window {
			continue
		}
		if size >= 512<<10 { // the client accepts messages of 4 MiB
			more = true
			break
		}
		if w.inbox != nil {
			for _, e := range w.collectInbox(&n.c.mu.store, id, progress) {
				res.Events, size = append(res.Events, e), size+int(e.Bytes)
			}
			continue
		}
		wasLoading := w.at.Loading
		page := w.tenant.changes.read(&n.c.mu.store, &w.at, w.request)
		if more = more || page.More; len(page.Changes) == 0 && !progress && !wasLoading {
			continue
		}
		event := &vipkvpb.WatchEvent{Ids: []uint64{id}, Changes: page.Changes, Token: page.Token, Resolved: page.Resolved}
		if len(page.Changes) > 0 {
			event.Bytes = uint32(proto.Size(event))
		}
		res.Events, w.owed, size = append(res.Events, event), w.owed+int(event.Bytes), size+int(event.Bytes)
	}
	if more {
		closed := make(chan struct{})
		close(closed)
		return closed
	}
	return grown
}

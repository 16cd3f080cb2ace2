package clienttest

import (
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// streamInterceptor returns the interceptor of node i for streaming calls.
func (c *Cluster) streamInterceptor(i int) grpc.StreamServerInterceptor {
	return func(service any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if strings.HasPrefix(info.FullMethod, pipeService) { // each of its calls is admitted on its own
			return handle(service, ss)
		}
		if info.FullMethod == vipkvpb.Watch_Subscribe_FullMethodName {
			s := &subscription{ServerStream: ss, cluster: c, node: i, first: &vipkvpb.SubscribeRequest{}}
			s.mu.starting, s.mu.failed = map[uint64]func() error{}, map[uint64]bool{}
			if err := s.receive(s.first); err != nil {
				return err
			}
			ss = s
		}
		if !c.enter() {
			return errStopped
		}
		defer c.executing.Done()
		return c.services.Stream(ss, info.FullMethod, func(admitted grpc.ServerStream) error { return handle(service, admitted) })
	}
}

// subscription is a call of Subscribe. It presents the start of each watch to the Faults as a Call, whose answer is the
// watch's first event.
type subscription struct {
	grpc.ServerStream
	cluster *Cluster
	node    int
	// first is read before admission, so that Faults see it even if the credential is refused. RecvMsg sets it to nil.
	first *vipkvpb.SubscribeRequest

	sending sync.Mutex // held during ServerStream.SendMsg

	mu struct { // never held while a Fault runs
		sync.Mutex
		starting map[uint64]func() error // for each watch without an event so far, what runs the Fault of After
		failed   map[uint64]bool         // the watches that this Fault has ended; their events are dropped
		cancel   []uint64                // those of them that the service still runs
	}
}

// RecvMsg implements grpc.ServerStream.
func (s *subscription) RecvMsg(into any) error {
	req := into.(*vipkvpb.SubscribeRequest)
	if s.first == nil {
		return s.receive(req)
	}
	proto.Merge(req, s.first)
	s.first = nil
	return nil
}

// receive reads a request. It removes and answers the watches that Cluster.begin refuses.
func (s *subscription) receive(req *vipkvpb.SubscribeRequest) error {
	if err := s.ServerStream.RecvMsg(req); err != nil {
		return err
	}
	var refusals []*vipkvpb.WatchEvent
	req.Start = slices.DeleteFunc(req.Start, func(start *vipkvpb.WatchStart) bool {
		end, err := s.cluster.begin(s.Context(), s.node, vipkvpb.Watch_Subscribe_FullMethodName, proto.CloneOf(start))
		if err != nil {
			refusals = append(refusals, errorEvent(start.Id, err))
			return true
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.starting[start.Id] = end
		delete(s.mu.failed, start.Id)
		return false
	})
	s.mu.Lock()
	req.Cancel, s.mu.cancel = append(req.Cancel, s.mu.cancel...), nil
	s.mu.Unlock()
	if len(refusals) == 0 {
		return nil
	}
	return s.send(&vipkvpb.SubscribeResponse{Events: refusals})
}

// SendMsg implements grpc.ServerStream.
func (s *subscription) SendMsg(m any) error {
	res := proto.CloneOf(m.(*vipkvpb.SubscribeResponse)) // other subscribers may share parts of it
	var events []*vipkvpb.WatchEvent
	for _, event := range res.Events {
		addressed := len(event.Ids) > 0
		event.Ids = slices.DeleteFunc(event.Ids, func(id uint64) bool {
			drop, err := s.onEvent(id)
			if err != nil {
				events = append(events, errorEvent(id, err))
			}
			return drop
		})
		if len(event.Ids) > 0 || !addressed {
			events = append(events, event)
		}
	}
	res.Events = events
	return s.send(res)
}

// onEvent runs the Fault of After if this is a watch's first event. It reports whether the watch must not get the event.
func (s *subscription) onEvent(id uint64) (drop bool, fault error) {
	s.mu.Lock()
	end, failed := s.mu.starting[id], s.mu.failed[id]
	delete(s.mu.starting, id)
	s.mu.Unlock()
	if end == nil {
		return failed, nil
	}
	if fault = end(); fault != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.failed[id], s.mu.cancel = true, append(s.mu.cancel, id)
	}
	return fault != nil, fault
}

func (s *subscription) send(res *vipkvpb.SubscribeResponse) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	return s.ServerStream.SendMsg(res)
}

// errorEvent returns the event that ends a watch with an encoded error.
func errorEvent(id uint64, err error) *vipkvpb.WatchEvent {
	out := &vipkvpb.WatchError{Code: uint32(status.Code(err)), Message: status.Convert(err).Message()}
	if typed, ok := rpcerr.Decode(err).(rpcerr.Error); ok {
		out.Detail = typed.Detail()
	}
	return &vipkvpb.WatchEvent{Ids: []uint64{id}, Error: out}
}

package gateway

import (
	"context"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Exchange is one unary call in a protocol other than gRPC.
type Exchange interface {
	// Decode reads the request into an empty message. It must charge the bytes before it reads them
	// (Share.ReceiveText), and their objects before it decodes them (Share.ChargeDecoding).
	Decode(ctx context.Context, s *admission.Share, into gproto.Message) error
	// Encode encodes the answer and charges it (Share.Answer).
	Encode(s *admission.Share, answer gproto.Message) error
}

// Has reports whether a unary method with this full name is registered.
func (r *Registrar) Has(method string) bool {
	_, err := r.methods.Find(method)
	return err == nil
}

// Call admits and carries out a unary method, like a call of gRPC. It returns the error for the caller.
func (r *Registrar) Call(ctx context.Context, call admission.Call, x Exchange) error {
	method, err := r.methods.Find(call.Method)
	if err != nil {
		return err
	}
	return r.control.Do(ctx, call, func(ctx context.Context, s *admission.Share) error {
		ctx = context.WithValue(ctx, callerKey{}, &caller{Call: call, principal: s.Principal, share: s})
		answer, err := method.Handle(method.Service, ctx, func(into any) error {
			if err := receiveFrom(ctx, x, s, into.(gproto.Message)); err != nil {
				return err
			}
			return chargeExpected(s, into)
		}, nil)
		if err != nil {
			return err
		}
		s.Answered(answer)
		return x.Encode(s, answer.(gproto.Message))
	})
}

// Subscribe admits and carries out a call of Watch.Subscribe with a single request. It passes each message to x.Encode, and
// then to write. It returns the error for the caller when the call fails or ctx ends.
func (r *Registrar) Subscribe(ctx context.Context, call admission.Call, x Exchange, write func(*vipkvpb.SubscribeResponse)) error {
	call.Stream = true
	return r.control.Do(ctx, call, func(ctx context.Context, s *admission.Share) error {
		ctx = context.WithValue(ctx, callerKey{}, &caller{Call: call, principal: s.Principal})
		request := &vipkvpb.SubscribeRequest{}
		if err := receiveFrom(ctx, x, s, request); err != nil {
			return err
		}
		sub, err := r.watches.newSubscriber(s, func(resp *vipkvpb.SubscribeResponse) error {
			if err := x.Encode(s, resp); err != nil {
				return err
			}
			write(resp)
			return nil
		})
		if err != nil {
			return err
		}
		defer sub.close()
		if err := sub.start(ctx, request.Start); err != nil {
			return err
		}
		return sub.send(ctx)
	})
}

// receiveFrom decodes and authorises the request of an exchange.
func receiveFrom(ctx context.Context, x Exchange, s *admission.Share, request gproto.Message) error {
	if err := x.Decode(ctx, s, request); err != nil {
		return err
	}
	if err := s.CheckDecoded(gproto.Size(request)); err != nil {
		return err
	}
	return accept(s, request)
}

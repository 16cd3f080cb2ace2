package gateway

import (
	"context"

	"google.golang.org/grpc"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
)

// This file serves the calls of a gRPC server that decodes messages itself, before admission. Nothing bounds the memory of
// such a server, so it is only for tests.

// CallDecoded admits and carries out a unary method, with the credential in ctx's metadata. It does not change request.
func (r *Registrar) CallDecoded(ctx context.Context, method string, request gproto.Message) (gproto.Message, error) {
	x := &decodedExchange{request: request}
	err := r.Call(ctx, admission.Call{Method: method, Credential: bearer(ctx)}, x)
	return x.answer, err
}

type decodedExchange struct{ request, answer gproto.Message }

// Decode implements Exchange.
func (x *decodedExchange) Decode(_ context.Context, s *admission.Share, into gproto.Message) error {
	gproto.Merge(into, x.request)
	return s.Receive(gproto.Size(into))
}

// Encode implements Exchange.
func (x *decodedExchange) Encode(_ *admission.Share, answer gproto.Message) error {
	x.answer = answer
	return nil
}

// StreamDecoded admits a streaming call, and passes it to handle.
func (r *Registrar) StreamDecoded(ss grpc.ServerStream, method string, handle func(grpc.ServerStream) error) error {
	call := admission.Call{Method: method, Credential: bearer(ss.Context()), Stream: true}
	return r.control.Do(ss.Context(), call, func(ctx context.Context, s *admission.Share) error {
		ctx = context.WithValue(ctx, callerKey{}, &caller{Call: call, principal: s.Principal})
		return handle(&decodedStream{ss, context.WithValue(ctx, shareKey{}, s), s})
	})
}

type decodedStream struct {
	grpc.ServerStream
	ctx   context.Context
	share *admission.Share
}

// Context implements grpc.ServerStream.
func (s *decodedStream) Context() context.Context { return s.ctx }

// RecvMsg implements grpc.ServerStream.
func (s *decodedStream) RecvMsg(into any) error {
	if err := s.ServerStream.RecvMsg(into); err != nil {
		return err
	}
	return accept(s.share, into.(gproto.Message))
}

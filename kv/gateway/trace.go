package gateway

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/phase"
)

// traceOf returns the trace that the headers of a unary call ask for, or nil. inTrailer is true if the caller wants
// the result itself.
func traceOf(ctx context.Context) (trace *admission.Trace, inTrailer bool) {
	inTrailer = len(metadata.ValueFromIncomingContext(ctx, phase.Header)) > 0
	if parent := metadata.ValueFromIncomingContext(ctx, "traceparent"); len(parent) == 1 {
		return &admission.Trace{Parent: parent[0]}, inTrailer
	}
	if inTrailer {
		return &admission.Trace{}, true
	}
	return nil, false
}

// sendTrace puts the result of a trace into the call's trailers.
func sendTrace(ss grpc.ServerStream, trace *admission.Trace) {
	if encoded, err := gproto.Marshal(trace.Result); err == nil && trace.Result != nil {
		ss.SetTrailer(metadata.Pairs(phase.Trailer, string(encoded)))
	}
}

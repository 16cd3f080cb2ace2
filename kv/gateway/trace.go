package gateway

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/phase"
)

// header returns the first value of a call's header, or "".
func header(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[0]
	}
	return ""
}

// wantsTrace reports whether the caller asks for the phases of its call in the trailers.
func wantsTrace(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, phase.Header)) > 0
}

// sendTrace puts the result of a trace into the call's trailers.
func sendTrace(ss grpc.ServerStream, trace *admission.Trace) {
	if encoded, err := gproto.Marshal(trace.Result); err == nil && trace.Result != nil {
		ss.SetTrailer(metadata.Pairs(phase.Trailer, string(encoded)))
	}
}

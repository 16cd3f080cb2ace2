package gateway

import (
	"context"
	"time"

	"google.golang.org/grpc/tap"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/pipe"
)

// This file lets an overloaded node refuse calls on the goroutines that read connections and pipes. If each refusal had a
// goroutine, those of clients without a window would keep the admitted calls from running.

// refuseUnary returns gRPC's hook for a stream whose headers have arrived.
func refuseUnary(c *admission.Control) tap.ServerInHandle {
	return func(ctx context.Context, info *tap.Info) (context.Context, error) {
		if !c.Overloaded() {
			return ctx, nil
		}
		call, err := callOf(ctx, info.FullMethodName)
		if err != nil {
			return ctx, err
		}
		deadline, _ := ctx.Deadline()
		return ctx, c.RefuseEarly(call, deadline)
	}
}

// refusePiped implements pipe.Server.Refuse.
func (r *Registrar) refusePiped(ctx context.Context, req *pipe.Request, deadline time.Time) error {
	if !r.control.Overloaded() {
		return nil
	}
	return r.control.RefuseEarly(pipedCall(ctx.Value(callerKey{}).(*caller), req), deadline)
}

// RefuseEarly returns the error of Call if the node is sure to shed a call without a deadline. Only an overloaded node asks for
// the call's description.
func (r *Registrar) RefuseEarly(describe func() admission.Call) error {
	if !r.control.Overloaded() {
		return nil
	}
	return r.control.RefuseEarly(describe(), time.Time{})
}

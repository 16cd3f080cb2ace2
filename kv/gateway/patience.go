package gateway

import (
	"context"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto/authz"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CallerOf implements route.Config.CallerOf. A client that uses a pipe, or has retried the call already, is taken for an SDK.
func CallerOf(ctx context.Context) route.Caller {
	c, _ := ctx.Value(callerKey{}).(*caller)
	switch {
	case c == nil || c.principal.Role() != authz.RoleTenant:
		return route.Patient
	case c.piped || c.Method == vipkvpb.Pipe_Connect_FullMethodName:
		return route.Retrying
	case c.Stream:
		return route.Patient
	case c.Attempt.Retries > 0:
		return route.Retrying
	case c.share != nil && c.share.IsLarge():
		return route.Bulky
	}
	return route.Plain
}

// StepAside implements route.Config.StepAside.
func StepAside(ctx context.Context) bool { return ctx.Value(callerKey{}).(*caller).share.StepAside() }

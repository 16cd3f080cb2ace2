package admission

import (
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/txn/fair"
)

// refusal is the encoded error of a shed call.
type refusal struct {
	pauseMs int64
	reason  string
	err     error
}

// Overloaded reports whether RefuseEarly may refuse calls now. It costs next to nothing.
func (c *Control) Overloaded() bool { return c.cfg.Scheduler != nil && c.cfg.Scheduler.Overloaded() }

// RefuseEarly returns the error for the caller if Do is sure to shed a call, and otherwise nil. deadline may be zero. It does
// not block, so a transport can ask before it spends a goroutine on the call. Refusals often return the same error value.
func (c *Control) RefuseEarly(call Call, deadline time.Time) error {
	method := c.method(call.Method)
	// A connection is limited as an anonymous one until Do has authenticated a call on it.
	if method.class == exempt || call.From.owner.Load() == nil {
		return nil
	}
	p, err, cached := c.cfg.Authenticator.AuthenticateCached(call.Credential)
	if !cached || err != nil || p.Role() != authz.RoleTenant || method.rule.Check(p, call.Method) != nil {
		return nil
	}
	var load fair.Call
	by := fair.Caller{Tenant: p.Tenant(), User: p.User(), Writes: method.rule.Writes, HidesDeadline: call.HidesDeadline,
		Bytes: method.answers.predict(p.Tenant())}
	if !call.Piped.Sent.IsZero() {
		by.Window, by.Unsent = &call.From.window, call.Piped.Unsent
	}
	load.Init(by)
	if err = c.cfg.Scheduler.Screen(&load, deadline); err == nil {
		return nil
	}
	c.latencyOf(method, call.Method, codes.ResourceExhausted).Observe(0)
	if id := c.recordRefusal(&call, p, err); id != 0 {
		return callinfo.Attach(rpcerr.Encode(err), id)
	}
	return c.encode(err)
}

// encode is rpcerr.Encode. The errors of shed calls are many and alike, so the last one is returned again.
func (c *Control) encode(err error) error {
	shed, ok := err.(*rpcerr.ThrottledError)
	if !ok || !shed.GetOverloaded() {
		return rpcerr.Encode(err)
	}
	last := c.lastRefusal.Load()
	if last == nil || last.pauseMs != shed.RetryAfterMs || last.reason != shed.Reason {
		last = &refusal{shed.RetryAfterMs, shed.Reason, rpcerr.Encode(err)}
		c.lastRefusal.Store(last)
	}
	return last.err
}

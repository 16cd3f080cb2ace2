package admission

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/phase"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Monitor keeps figures of the calls of tenants.
type Monitor interface {
	// Sample returns 0 if the tenant's next call need not be timed. Otherwise it returns how many calls that one stands for.
	Sample(proto.TenantID) (weight int)
	// Record counts a call that has ended.
	Record(Ended)
}

// Trace is a caller's wish to see the phases of a unary call.
type Trace struct {
	// Parent is the call's W3C header traceparent, or empty.
	Parent string
	// Result is set when Do returns, unless the caller is not a tenant.
	Result *vipkvpb.TimedCall
}

// Ended describes a tenant's call that has ended.
type Ended struct {
	Method         string
	Tenant         proto.TenantID
	Code           codes.Code
	Took           time.Duration
	Stream         bool
	Request        any          // nil if it was not read
	Received, Sent int          // bytes
	Times          *phase.Times // nil if the call was not timed
	Weight         int          // the result of Monitor.Sample
	Trace          *Trace       // Call.Trace
}

// endsByHangingUp reports whether it is normal for a caller to leave the call before its answer.
func (c Call) endsByHangingUp() bool {
	return c.Stream || c.Method == vipkvpb.Watch_Changes_FullMethodName || c.Method == vipkvpb.Conversations_Inbox_FullMethodName
}

// beginTiming decides, after enter, whether the call is timed. It returns the context for the call.
func (s *Share) beginTiming(ctx context.Context, began time.Time) context.Context {
	m := s.control.cfg.Monitor
	if m == nil || s.call.Stream || s.Principal.Role() != authz.RoleTenant {
		return ctx
	}
	if s.weight = m.Sample(s.Principal.Tenant()); s.weight == 0 && s.call.Trace == nil {
		return ctx
	}
	s.times = phase.New(began)
	s.times.Stop(phase.Admit, 0)
	return phase.With(ctx, s.times)
}

// recentTime returns a time that is good enough for counting by the minute. For a unary call, it reads no clock.
func (s *Share) recentTime(began time.Time) time.Time {
	if s.call.Stream {
		return time.Now()
	}
	return began
}

// record passes a tenant's call to the monitor.
func (s *Share) record(code codes.Code, took time.Duration) {
	if m := s.control.cfg.Monitor; m != nil && s.Principal.Role() == authz.RoleTenant && !s.Rule.OpensPipe {
		m.Record(Ended{Method: s.call.Method, Tenant: s.Principal.Tenant(), Code: code, Took: took,
			Stream: s.call.Stream, Request: s.authorized, Received: s.receivedBytes, Sent: s.sentBytes,
			Times: s.times, Weight: s.weight, Trace: s.call.Trace})
	}
}

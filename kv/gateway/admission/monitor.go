package admission

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/callinfo"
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
	// Result is set when Do returns, unless the caller is not a tenant.
	Result *vipkvpb.TimedCall
}

// Ended describes a call that has ended. Only Config.LogCall gets those of operators and unknown callers, with Tenant 0.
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

	Cause     error  // Err before it was encoded, which is cheaper to inspect; nil for a stream
	User      string // of the caller's token
	Units     uint64 // the price
	OverQuota bool   // the tenant's quota has refused the call
	// Appends has the outcomes of a BatchAppend, whose Code is OK even if all of them have failed.
	Appends []*vipkvpb.AppendOutcome

	Err error       // nil if the call has succeeded; rpcerr.Decode finds its type
	ID  callinfo.ID // may be 0 for Monitor.Record
	// Elapsed is the time that the call had taken in the client before this attempt, and Retries the number of earlier attempts.
	Elapsed     time.Duration
	Retries     int
	TraceParent callinfo.TraceParent
	// Unsent is the number of calls that the client has given up before this one. It is 0 for a user's token; see Latency.
	Unsent uint32
}

// Latency returns the time of the call with its earlier attempts. No node can check what a client claims, and one phone must not
// decide its tenant's figures. So with a user's token, only the time on this node counts.
func (e *Ended) Latency() time.Duration {
	if e.User != "" {
		return e.Took
	}
	return e.Elapsed + e.Took
}

// EndsByHangingUp reports whether it is normal for a caller to leave the call before its answer.
func (c Call) EndsByHangingUp() bool {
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
func (s *Share) record(err error, code codes.Code, took time.Duration) {
	if m := s.control.cfg.Monitor; m != nil && s.Principal.Role() == authz.RoleTenant && !s.Rule.OpensPipe {
		if s.call.Trace != nil {
			s.callID() // its span and its entry in the log have the same id
		}
		m.Record(s.ended(err, code, took))
	}
}

// ended describes a call that was not admitted.
func (c *Call) ended(p authz.Principal, err error, code codes.Code) Ended {
	e := Ended{Method: c.Method, Tenant: p.Tenant(), User: p.User(), Code: code, Err: err, Cause: err, Stream: c.Stream,
		ID: c.Attempt.ID, Elapsed: c.Attempt.Elapsed, Retries: c.Attempt.Retries, TraceParent: c.TraceParent}
	if e.User == "" {
		e.Unsent = c.Piped.Unsent
	}
	return e
}

func (s *Share) ended(err error, code codes.Code, took time.Duration) Ended {
	e := s.call.ended(s.Principal, err, code)
	e.ID, e.Took, e.Request, e.Received, e.Sent = s.id, took, s.authorized, s.receivedBytes, s.sentBytes
	e.Times, e.Weight, e.Trace = s.times, s.weight, s.call.Trace
	e.Cause, e.Units, e.OverQuota = s.cause, s.bill.Units(), s.bill.Refused()
	e.Appends = s.batch.GetOutcomes()
	return e
}

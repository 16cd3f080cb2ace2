package admission

import (
	"cmp"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// SlowCall is the duration from which a call counts as slow.
const SlowCall = 200 * time.Millisecond

// Describe takes the values of the headers of package callinfo, which may be empty.
func (c *Call) Describe(attempt, traceParent string) {
	c.Attempt, c.TraceParent, c.Trace = callinfo.ParseAttempt(attempt), callinfo.ParseTraceParent(traceParent), nil
	if c.TraceParent.Sampled() {
		c.Trace = &Trace{}
	}
}

// callID returns the id of the call, and chooses one if the client has sent none.
func (s *Share) callID() callinfo.ID {
	if s.id = cmp.Or(s.id, s.call.Attempt.ID); s.id != 0 {
		return s.id
	}
	var request *vipkvpb.RequestId
	switch r := s.authorized.(type) {
	case interface{ GetRequestId() *vipkvpb.RequestId }:
		request = r.GetRequestId()
	case interface{ GetAppend() *vipkvpb.AppendRequest }:
		request = r.GetAppend().GetRequestId()
	}
	s.id = callinfo.NewID(request)
	return s.id
}

// log passes a failed call, or a tenant's slow call, to Config.LogCall. It returns the error for the caller, with the id
// if the caller does not know that.
func (s *Share) log(err error, code codes.Code, took time.Duration) error {
	if err == nil && (took+s.call.Attempt.Elapsed < SlowCall || s.Principal.Role() != authz.RoleTenant) {
		return nil
	}
	logCall := s.control.cfg.LogCall
	if logCall == nil || s.Rule.Public || s.Rule.OpensPipe || code == codes.Canceled && s.call.EndsByHangingUp() {
		return err
	}
	e := s.ended(err, code, took)
	e.ID, e.Tenant = s.callID(), cmp.Or(e.Tenant, s.refused.Tenant())
	if logCall(e); err == nil || s.call.Attempt.ID != 0 {
		return err
	}
	return callinfo.Attach(err, e.ID)
}

// recordRefusal counts and logs a call that RefuseEarly has shed. It returns the id to attach to the error, or 0. Refusals
// must stay cheap, so only those that were logged get one.
func (c *Control) recordRefusal(call *Call, p authz.Principal, err error) callinfo.ID {
	e := call.ended(p, err, codes.ResourceExhausted)
	if c.cfg.Monitor != nil {
		c.cfg.Monitor.Record(e)
	}
	e.ID = cmp.Or(e.ID, callinfo.NewID(nil))
	if c.cfg.LogCall == nil || !c.cfg.LogCall(e) || call.Attempt.ID != 0 {
		return 0
	}
	return e.ID
}

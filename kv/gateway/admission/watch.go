package admission

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/authz"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of all tenants' watches on one node. One tenant gets at most half of each.
const (
	watchCallsMax = 16 << 10  // calls of Subscribe, and calls of Changes that may wait
	watchBytesMax = 512 << 20 // the memory of the watches themselves
	// changeBytesMax is the memory of their queued changes. It is apart, so that watches at their limit still get changes.
	changeBytesMax = 256 << 20
)

// WaitForChanges records that the call is going to wait for changes; it does not block. The call gives up its ordinary
// slot and the charge for its answer, and is counted under a limit of its own.
func (s *Share) WaitForChanges() error {
	if !s.pool.takeIn(s.stripe, s.party, watchCalls, 1) {
		return s.control.throttled(watchCalls)
	}
	s.pool.addIn(s.stripe, s.party, s.slot, -1)
	s.pool.addIn(s.stripe, s.party, unsent, -s.answerCharge)
	s.slot, s.answerCharge = watchCalls, 0
	return nil
}

// WatchBudget charges the memory of watches to a tenant. It is safe for concurrent use, and implements watch.Budget.
type WatchBudget struct {
	control *Control
	owner
}

// WatchBudget returns the budget of the call's tenant and user.
func (s *Share) WatchBudget() WatchBudget { return WatchBudget{s.control, s.owner} }

// WatchBudgetOf returns the budget of a principal's tenant and user.
func (c *Control) WatchBudgetOf(p authz.Principal) WatchBudget {
	return WatchBudget{c, owner{c.tenants, party{tenant: p.Tenant(), user: p.User()}}}
}

// OfTenant returns the budget for what the tenant's users share.
func (b WatchBudget) OfTenant() WatchBudget {
	b.party = b.party.whole()
	return b
}

// AddWatch charges n bytes of a watch, or returns a *rpcerr.ThrottledError.
func (b WatchBudget) AddWatch(n int) error { return b.take(watchBytes, n) }

// RemoveWatch undoes AddWatch.
func (b WatchBudget) RemoveWatch(n int) { b.pool.add(b.party, watchBytes, -int64(n)) }

// Take charges n bytes of queued changes, or returns a *rpcerr.ThrottledError.
func (b WatchBudget) Take(n int) error { return b.take(changeBytes, n) }

// Release undoes Take.
func (b WatchBudget) Release(n int) { b.pool.add(b.party, changeBytes, -int64(n)) }

func (b WatchBudget) take(r resource, n int) error {
	if n > 0 && !b.pool.take(b.party, r, int64(n)) {
		return b.control.throttled(r)
	}
	return nil
}

// Recheck authenticates the caller of a tenant's long call again, and returns its principal, whose role may have
// changed.
func (c *Control) Recheck(ctx context.Context, call Call) (authz.Principal, error) {
	call.Arrived = nil
	p, err, cached := c.cfg.Authenticator.AuthenticateCached(call.Credential)
	if !cached {
		p, err = c.lookUp(ctx, call)
	}
	if err != nil {
		return p, err
	}
	return p, c.cfg.Active(ctx, p.Tenant())
}

// Permits returns a *authz.DeniedError unless the principal may make the request with the method.
func (c *Control) Permits(p authz.Principal, method string, request any) error {
	if err := c.method(method).rule.Check(p, method); err != nil {
		return err
	}
	return c.method(method).rule.CheckRequest(p, method, request)
}

// BillWatch charges one start or one message of Watch.Subscribe to the tenant's quota, like a call of Watch.Changes. It
// returns a *rpcerr.ThrottledError if the tenant must wait. It is safe for concurrent use.
func (s *Share) BillWatch(ctx context.Context, answer any, sentBytes int) error {
	bill, err := s.control.cfg.Quotas.Begin(ctx, s.party.tenant, s.party.user, vipkvpb.Watch_Changes_FullMethodName)
	if err == nil {
		err = bill.Charge(nil)
	}
	if err != nil {
		bill.End(codes.ResourceExhausted, 0, 0)
		return err
	}
	bill.Answered(answer)
	bill.End(codes.OK, 0, sentBytes)
	return nil
}

// ErrorForCaller returns what the caller may see of an error that ends only a part of its call.
func (s *Share) ErrorForCaller(err error) error { return s.control.errorForCaller(s, err) }

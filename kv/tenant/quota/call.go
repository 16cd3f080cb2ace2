package quota

import (
	"context"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// watchPauseMax bounds the pause that is asked of a watch. A watch has no deadline, so it would sleep through a raised quota.
const watchPauseMax = 2 * time.Second

// Call is the bill of one call. The zero value belongs to a free call: its methods do nothing.
type Call struct {
	limiter   *Limiter
	account   *account
	user      string // of the token, or else of the request; empty: the application
	request   any    // kept only if surchargeOf needs it
	units     int64  // the price of the requests so far
	surcharge int64
	inDoubt   int64 // the price of those parts of a batch that are not billed, but may have been carried out
	taken     int64 // from the bucket
	answer    answerKind
	answered  bool
	refused   bool
	watches   bool // the caller waits for changes
}

// Begin starts the bill of a call whose request has not been read yet. It returns a *rpcerr.ThrottledError if the
// tenant is in debt on this node. Call.End must follow, also after an error. A nil Limiter makes all calls free.
// user is the user of the caller's token, or "".
func (l *Limiter) Begin(ctx context.Context, t proto.TenantID, user, method string) (Call, error) {
	if l == nil || isFree(method) || !l.cfg.ClusterVersion.Open(version.Quotas) {
		return Call{}, nil
	}
	c := Call{limiter: l, account: l.account(t), user: user, watches: watches(method)}
	if c.account.terms.Load() == nil {
		select {
		case <-c.account.tried:
		case <-ctx.Done():
			return Call{}, ctx.Err()
		}
	}
	err := c.take(user == "" && strings.HasPrefix(method, "/vipkv.v1.Conversations/"), 0, fixedAnswer)
	return c, err
}

func (c *Call) quota() *vipkvpb.Quota {
	if t := c.account.terms.Load(); t != nil {
		return t.quota
	}
	return nil
}

func (c *Call) take(anyUser bool, units int64, answer answerKind) error {
	if c.quota().GetUnitsPerSecond() == 0 {
		return nil
	}
	taken, err := c.account.take(c.user, anyUser, units, answer)
	c.taken += taken
	if err != nil {
		c.refused = true
		c.limiter.metrics.rateRefusals.Inc()
	}
	if throttled, ok := err.(*rpcerr.ThrottledError); ok && c.watches {
		throttled.RetryAfterMs = min(throttled.RetryAfterMs, watchPauseMax.Milliseconds())
	}
	return err
}

// watches reports whether watches and syncs use a method.
func watches(method string) bool {
	return method == vipkvpb.Watch_Changes_FullMethodName || method == vipkvpb.Conversations_Inbox_FullMethodName
}

// Charge charges a decoded request. If it returns an error, no part of the request may be carried out. The error is a
// *rpcerr.ThrottledError if waiting helps, and otherwise a *rpcerr.QuotaFullError.
func (c *Call) Charge(request any) error {
	if c.account == nil {
		return nil
	}
	p := priceOf(request)
	if c.user == "" {
		c.user = userOf(request)
	}
	if err := c.take(false, p.units, p.answer); err != nil {
		return err
	}
	// This comes second, so that a call that the rate refuses uses no allowance. End returns the units of a refused call.
	if err := c.checkStorage(request, p); err != nil {
		c.refused = true
		c.limiter.metrics.storageRefusals.Inc()
		return err
	}
	c.units, c.answer = c.units+p.units, p.answer
	if _, ok := request.(*vipkvpb.BatchAppendRequest); ok {
		c.request = request
	}
	return nil
}

// checkStorage refuses a request if the tenant is at its storage quota, and the request would take it further.
func (c *Call) checkStorage(request any, p price) error {
	limit := c.quota().GetStorageBytes()
	if limit == 0 {
		return nil
	}
	switch stored := (*c.limiter.full.Load())[uint32(c.account.tenant)]; {
	case stored < limit:
		return nil
	case p.addsData:
		return &rpcerr.QuotaFullError{QuotaFull: &vipkvpb.QuotaFull{StoredBytes: stored, LimitBytes: limit}}
	default:
		return c.limiter.allowances.take(c.account.tenant, stored, markerBytes(request))
	}
}

// Answered prices the answer of a call that has only one.
func (c *Call) Answered(answer any) {
	if c.account != nil {
		c.surcharge, c.answered = surchargeOf(c.request, answer), true
		c.inDoubt = unitsOfAppends(c.request, answer, mayHaveRun)
	}
}

// End settles the call. The bill has only calls whose outcome the caller learns. The bucket also keeps the price of
// work that may have been done in vain, so that a caller gains nothing by giving up early.
func (c *Call) End(outcome codes.Code, receivedBytes, sentBytes int) {
	if c.account == nil {
		return
	}
	var billed, spent int64
	var counts Counts
	switch full := max(c.units+c.surcharge, 0); {
	case c.refused:
		counts.Refusals = 1
	case costsFullPrice(outcome):
		billed, spent = full, full
	case outcome == codes.InvalidArgument:
		billed, spent = 1, 1
	case c.answered || mayHaveRun(outcome) || outcome == codes.PermissionDenied: // a role denies before Charge, a range after it
		spent = full
	}
	spent += c.inDoubt
	if billed > 0 {
		counts = Counts{Units: uint64(billed), Requests: 1,
			ReceivedBytes: uint64(receivedBytes), SentBytes: uint64(sentBytes)}
	}
	a := c.account
	for a.mu.Lock(); a.dropped; a.mu.Lock() { // the call has outlasted the account
		a.mu.Unlock()
		a = c.limiter.account(a.tenant)
	}
	a.unbilled.add(counts)
	a.round.add(counts)
	a.users.add(c.user, float64(spent-c.taken))
	if c.user != "" && c.refused {
		a.users.enter(c.user).refusals++
	}
	if a.bucket.rate > 0 {
		a.bucket.spend(spent - c.taken)
		a.offered += spent - c.taken
		if c.answered && c.answer != fixedAnswer {
			a.surcharges[c.answer] = c.surcharge
			a.users.answered(c.user, c.answer, c.surcharge, spent-c.taken)
		}
	}
	a.mu.Unlock()
}

// Units returns the price of the call's requests and answer.
func (c *Call) Units() uint64 { return uint64(max(c.units+c.surcharge, 0)) }

// Refused reports whether the tenant's quota has refused the call.
func (c *Call) Refused() bool { return c.refused }

package pair

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// record is a tenant's part in the pair. Those from Service.pairs are shared, and must not be changed.
type record = internalpb.PairRecord

// The roles and steps; pair.proto explains them.
const (
	unpaired   = vipkvpb.PairRole_PAIR_ROLE_UNSPECIFIED
	primary    = vipkvpb.PairRole_PAIR_ROLE_PRIMARY
	standby    = vipkvpb.PairRole_PAIR_ROLE_STANDBY
	superseded = vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED

	steady     = internalpb.PairRecord_STEADY
	placing    = internalpb.PairRecord_PLACING
	yielding   = internalpb.PairRecord_YIELDING
	yielded    = internalpb.PairRecord_YIELDED
	opening    = internalpb.PairRecord_OPENING
	promoting  = internalpb.PairRecord_PROMOTING
	restamping = internalpb.PairRecord_RESTAMPING
	promoted   = internalpb.PairRecord_PROMOTED
	stale      = internalpb.PairRecord_STALE
	unusable   = internalpb.PairRecord_UNUSABLE
	removed    = internalpb.PairRecord_REMOVED
)

// changeAttempts bounds the attempts of Service.change while other changes win.
const changeAttempts = 8

// All of these predicates accept nil.

func isPaired(p *record) bool   { return p.GetRole() != unpaired }
func journals(p *record) bool   { return p.GetRole() == primary && p.Step == steady }
func follows(p *record) bool    { return p.GetRole() == standby && p.Step == steady }
func hasYielded(p *record) bool { return p.GetStep() == yielding || p.GetStep() == yielded }

// isSource reports whether the peer may read a tenant's rows and records.
func isSource(p *record) bool { return journals(p) || hasYielded(p) }

// claims reports whether a cluster serves a tenant, or will do so whatever its peer does.
func claims(p *record) bool {
	return p != nil && (p.Role == primary || p.Step == promoting || p.Role == unpaired && p.Step != removed)
}

// isMoving reports whether a tenant is in the middle of a switch or a promotion.
func isMoving(p *record) bool {
	return hasYielded(p) || p.GetStep() == opening || p.GetStep() == promoting || p.GetStep() == restamping
}

func atStep(step internalpb.PairRecord_Step) func(*record) bool {
	return func(p *record) bool { return p.GetStep() == step }
}

// among returns a predicate for those of some tenants that also match.
func among(pairs []*record, match func(*record) bool) func(*record) bool {
	ids := map[uint32]bool{}
	for _, p := range pairs {
		ids[p.Tenant] = true
	}
	return func(p *record) bool { return ids[p.GetTenant()] && match(p) }
}

func filter(pairs []*record, match func(*record) bool) (found []*record) {
	for _, p := range pairs {
		if match(p) {
			found = append(found, p)
		}
	}
	return found
}

// byDomain returns the newest record of each domain. Older ones are of removed or kept copies. A kept copy that was
// promoted hides its next one.
func byDomain(pairs []*record) map[uint64]*record {
	newest := make(map[uint64]*record, len(pairs))
	for _, p := range pairs {
		if p.Replaces == 0 || p.Generation >= newest[p.Domain].GetGeneration() {
			newest[p.Domain] = p
		}
	}
	return newest
}

func idOf(p *record) proto.TenantID { return proto.TenantID(p.Tenant) }

func idsOf(pairs []*record) (ids []proto.TenantID) {
	for _, p := range pairs {
		ids = append(ids, idOf(p))
	}
	return ids
}

func toFollow(pairs ...*record) (tenants []follow.Tenant) {
	for _, p := range pairs {
		tenants = append(tenants, follow.Tenant{Local: idOf(p), Remote: proto.TenantID(p.PeerTenant), Journal: p.Journal, Bounded: p.MaxLagMs != 0})
	}
	return tenants
}

// beginJournal makes a tenant a primary whose standby needs a first copy.
func beginJournal(p *record) {
	p.Role, p.Step, p.Journal, p.Whole, p.Reason = primary, steady, binary.BigEndian.Uint64(random(8))|1, false, ""
}

// endJournal returns the change after which a tenant's standby needs a new copy.
func endJournal(reason string) func(*record) {
	return func(p *record) { p.Step, p.Reason, p.Unswept = stale, reason, p.Role == primary }
}

// endPairing makes a primary an ordinary tenant.
func endPairing(p *record) { p.Role, p.Step, p.Unswept = unpaired, steady, true }

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// pairs returns the stored records that match, or all if match is nil, in the order of their tenants.
func (s *Service) pairs(ctx context.Context, match func(*record) bool) ([]*record, error) {
	if err := s.cfg.Fences.Learn(ctx); err != nil {
		return nil, err
	}
	if match == nil {
		return s.cfg.Fences.Pairs(), nil
	}
	return filter(s.cfg.Fences.Pairs(), match), nil
}

// change edits the records that match, until none does. edit must end the match.
func (s *Service) change(ctx context.Context, match func(*record) bool, edit func(*record)) error {
	for range changeAttempts {
		pairs, err := s.pairs(ctx, match)
		if err != nil || len(pairs) == 0 {
			return err
		}
		if err := s.cfg.Registry.ChangePairs(ctx, pairs, edit); err != nil {
			return err
		}
	}
	return rpcerr.Throttled("other commands change the same tenants", time.Second)
}

// choose returns the paired tenants that a request names. The list is empty for a tenant that is not paired.
func (s *Service) choose(ctx context.Context, c *vipkvpb.TenantChoice) ([]*record, error) {
	if c.GetAll() == (c.GetName() != "") {
		return nil, rpcerr.Invalid("tenants", "needs either a name or all")
	}
	return s.pairs(ctx, func(p *record) bool { return isNamed(p) && (c.All || p.Name == c.Name) })
}

// choosePaired is choose, but fails for a tenant that is not paired.
func (s *Service) choosePaired(ctx context.Context, c *vipkvpb.TenantChoice) ([]*record, error) {
	pairs, err := s.choose(ctx, c)
	if err != nil || c.All || len(pairs) > 0 {
		return pairs, err
	}
	return nil, refuse("this cluster has no paired tenant %q; `vipkv standby status` lists them, and `vipkv standby add` pairs one", c.Name)
}

// announce reports one event for some tenants, so that a thousand of them do not flood the log.
func (s *Service) announce(severity event.Severity, pairs []*record, what string) {
	if len(pairs) == 0 {
		return
	}
	e := event.Event{Kind: event.Tenant, Severity: severity}
	if len(pairs) == 1 {
		e.Tenant = pairs[0].Name
	}
	s.cfg.Events.Emit(e, "%s: %s", nameSome(pairs[0].Name, len(pairs)), what)
}

// nameSome names the first of n tenants.
func nameSome(first string, n int) string {
	if n == 1 {
		return "tenant " + first
	}
	return fmt.Sprintf("tenant %s and %d more", first, n-1)
}

func timeOf(ts uint64) string {
	return time.UnixMilli(proto.Timestamp(ts).Physical()).UTC().Format("2006-01-02T15:04:05.000Z")
}

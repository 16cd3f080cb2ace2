package pair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file repeats redactions and erasures where no journal does: those of a former primary in the promoted tenant, and those of
// a tenant in its idle copy and in the clones with its lost writes.

const (
	// searchPrefix begins the keys of the vipkvpb.RedactionSearches, so that a search continues after an outage.
	searchPrefix = "standby/erasures/"
	// searchTime is the time after which a search begins no further page, and lets the others have their turn.
	searchTime  = 3 * time.Second
	searchesMax = 4 // at a time
)

// Eraser finds the redactions and erasures of one tenant, and repeats them in another. admin.Restores implements it.
type Eraser interface {
	FindErasures(context.Context, proto.TenantID, *vipkvpb.RedactionSearch) (*internalpb.ErasuresResponse, error)
	RepeatErasures(context.Context, proto.TenantID, []*vipkvpb.Change) (records uint64, err error)
}

// branch is a tenant of this cluster that must get the erasures of another copy.
type branch struct {
	tenant uint32
	name   string
	domain uint64  // of the other copy
	local  *record // of the other copy; nil if the peer has it
	from   uint64  // the timestamp up to which both have the same writes
	until  uint64  // the other copy has no later writes; 0: it serves
	shared uint64  // they share no record that was appended after this; 0: unknown
	opened uint64  // of a promoted tenant: when it began to serve
	idle   bool    // see isIdle

	lostUntil uint64 // if it has the lost writes of a former primary: a timestamp after them
}

func (b branch) key() string { return fmt.Sprintf("%s%010d/%d", searchPrefix, b.tenant, b.from) }

// neverHad reports whether a row is of a record that only the other copy has, also if their promotion has begun no era.
func (b branch) neverHad(row *vipkvpb.Change) bool {
	return tenant.AppendedAfter(row, b.shared)
}

// ownTime converts the time of an erasure by a copy whose clock is aheadMs ahead. The result covers the common history. It
// covers nothing that was written after a promotion, because no clock can prove that the user has not signed up again.
func (b branch) ownTime(at uint64, aheadMs int64) uint64 {
	lead := min(at, uint64(proto.MakeTimestamp(max(aheadMs, 0), 0)))
	return min(at, max(at-lead, b.from+1), cmp.Or(b.opened, at))
}

// wasPromoted reports whether a tenant's former primary may still exist, also after a forced end of the pairing.
func wasPromoted(p *record) bool {
	return p.Step == promoted || !isPaired(p) && claims(p) && p.PromotedAt != 0 && p.PromotedAt == p.At
}

// promotedBranch returns the branch of a promoted tenant. ok is true once the peer's record says that its writes have ended.
func promotedBranch(p, theirs *record) (b branch, ok bool) {
	return branch{tenant: p.Tenant, name: p.Name, domain: p.Domain, from: p.At, until: theirs.GetSince(), shared: p.At, opened: p.Since},
		wasPromoted(p) && theirs.GetRole() == superseded && !theirs.Unswept
}

// carry continues a branch's search until a pass has ended or its time is over. done is true if no further pass is needed.
// Repeating an erasure changes nothing, so calls may overlap.
func (r *runner) carry(ctx context.Context, b branch) (done bool, err error) {
	value, _, _, err := r.cfg.KV.Get(ctx, b.key())
	search := new(vipkvpb.RedactionSearch)
	if err := cmp.Or(err, gproto.Unmarshal(value, search)); err != nil {
		return false, err
	}
	if search.Since == 0 || search.Passes > 0 { // the first pass may begin earlier; see searchFromApplied
		search.Since = max(search.Since, b.from, 1)
	}
	finished := func() bool { return b.until != 0 && search.Passes > 0 && search.Since >= b.until }
	if finished() {
		return true, nil
	}
	before := search
	for began := time.Now(); err == nil && search.Passes == before.Passes && time.Since(began) < searchTime; {
		search, err = r.carryPage(ctx, b, search)
	}
	if search == before {
		return false, err
	}
	about := []*record{{Tenant: b.tenant, Name: b.name}}
	if search.Repeated > before.Repeated {
		r.audit("RepeatErasures", about)
	}
	if search.CompleteFrom > before.Since && before.CompleteFrom <= before.Since {
		r.announce(event.Warning, about, fmt.Sprintf("the other copy's history lacks the time from %s to %s, so only the erasures "+
			"that its records show are repeated here; when it serves, run vipkv conversation erase-user --replay", timeOf(before.Since), timeOf(search.CompleteFrom)))
	}
	return finished(), cmp.Or(err, r.putRecord(ctx, b.key(), search))
}

// carryPage repeats the erasures of one page, and returns the search from which to continue.
func (r *runner) carryPage(ctx context.Context, b branch, search *vipkvpb.RedactionSearch) (_ *vipkvpb.RedactionSearch, err error) {
	var page *internalpb.ErasuresResponse
	var aheadMs int64
	if b.local != nil {
		page, err = r.cfg.Eraser().FindErasures(ctx, idOf(b.local), search)
	} else {
		aheadMs = r.seen.Load().aheadMs
		page, err = internalpb.NewLinkClient(r.data[follow.Loud]).Erasures(ctx, &internalpb.ErasuresRequest{Domain: b.domain, Search: search})
	}
	if err != nil || page.Search == nil {
		return search, cmp.Or(err, errors.New("the peer has not sent the position of its search"))
	}
	if len(page.Rows) == 0 {
		return page.Search, nil
	}
	own, err := r.cfg.Registry.ByID(ctx, proto.TenantID(b.tenant))
	if err == nil && b.idle {
		err = r.admitErasures(ctx, b)
	}
	if err != nil {
		return search, err
	}
	rows := tenant.ErasOf(own).Translate(slices.DeleteFunc(page.Rows, b.neverHad), page.Eras)
	repeatedUntil := tenant.ErasOf(own).RepeatedUntil(page.Eras, b.from, b.lostUntil)
	tenant.Redate(rows, func(at uint64) uint64 {
		// Nothing orders the lost writes and the promoted copy's own erasures. An erasure matters more than a write that is lost
		// anyway, so it covers them all. A former primary's erasure that returns to it keeps its time.
		if at > repeatedUntil {
			return max(b.ownTime(at, aheadMs), b.lostUntil)
		}
		return b.ownTime(at, aheadMs)
	})
	records, err := r.cfg.Eraser().RepeatErasures(ctx, proto.TenantID(b.tenant), rows)
	if err != nil {
		return search, err
	}
	page.Search.Repeated += records
	return page.Search, nil
}

func (l linkServer) Erasures(ctx context.Context, req *internalpb.ErasuresRequest) (*internalpb.ErasuresResponse, error) {
	peer, err1 := l.s.requirePeer(ctx)
	pairs, err2 := l.s.pairs(ctx, func(p *record) bool { // I5
		return p.Domain == req.Domain && (claims(p) || p.Role == superseded) && (isPaired(p) || p.PeerId == peer.GetPeer().GetClusterId())
	})
	if err := cmp.Or(err1, err2); err != nil || len(pairs) == 0 {
		return nil, cmp.Or(err, refuse("the tenant has changed its role meanwhile"))
	}
	return l.s.cfg.Eraser().FindErasures(ctx, idOf(pairs[0]), req.Search)
}

// takeLostErasures returns nil once promoted tenants have all erasures of their former primaries, which are about to be deleted.
func (r *runner) takeLostErasures(ctx context.Context, pairs []*record, theirs map[uint64]*record) error {
	if !r.cfg.ClusterVersion.Open(version.Readiness) {
		return nil
	}
	return forEach(pairs, func(_ int, p *record) error {
		b, ok := promotedBranch(p, theirs[p.Domain])
		if !ok {
			return nil
		}
		done, err := r.carry(ctx, b)
		if err != nil {
			return refuse("the erasures that the promotion has lost cannot be repeated in tenant %q (%s); mend that and repeat the command, "+
				"or give them up with `vipkv standby remove %[1]s --force` on the former primary", p.Name, textOf(err))
		} else if !done {
			return refuse("it is still repeating the erasures that the promotion has lost in tenant %q; repeat the command later", p.Name)
		}
		return nil
	})
}

// carryAll gives each branch a turn, in random order in case ctx ends first. It returns the errors by tenant.
func (r *runner) carryAll(ctx context.Context, branches map[uint32]branch) map[uint32]error {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(searchesMax)
	failed := map[uint32]error{}
	for t, b := range branches {
		g.Go(func() error {
			if _, err := r.carry(ctx, b); err != nil && ctx.Err() == nil {
				mu.Lock()
				defer mu.Unlock()
				failed[t] = err
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in failed
	return failed
}

// dropSearches deletes the stored searches, except those with the given keys.
func (r *runner) dropSearches(ctx context.Context, keep map[string]bool) error {
	items, err := r.cfg.KV.Scan(ctx, searchPrefix)
	for _, item := range items {
		if !keep[item.Key] && err == nil {
			err = r.cfg.KV.Commit(ctx, nil, []tenant.Mutation{{Key: item.Key, Delete: true}})
		}
	}
	return err
}

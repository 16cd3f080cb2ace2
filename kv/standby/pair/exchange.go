package pair

import (
	"cmp"
	"context"
	"errors"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// state is what a cluster tells its peer of one tenant.
type state = internalpb.PairStates_State

// sighting is what the runner knows of the peer. It is never changed once the runner has it.
type sighting struct {
	answer   *internalpb.PairStates // the last one; nil: none in this term
	states   map[uint64]*state      // of answer, by domain
	at       time.Time              // when it came, or the runner began
	aheadMs  int64                  // of the peer's time
	err      error                  // of the last call
	copied   uint64                 // the peer's records_version up to which its records are copied
	setbacks map[uint64]setback     // by domain; nil until an exchange has succeeded
}

func (s *sighting) connected() bool { return s.answer != nil && s.err == nil }

// pairOf returns the peer's record of a tenant, or nil.
func (s *sighting) pairOf(p *record) *record { return s.states[p.Domain].GetPair() }

// exchange asks the peer for its tenants, and brings this cluster's roles and copied records in line with them.
func (r *runner) exchange(ctx context.Context) error {
	return r.exchanging.do(ctx, func() error { return r.exchangeInTurn(ctx) })
}

func (r *runner) exchangeInTurn(ctx context.Context) error {
	if err := r.disown(ctx); err != nil {
		return err
	}
	before := r.cfg.Fences.Pairs() // I2
	seen := r.look(ctx)
	if seen.err != nil {
		return seen.err
	}
	if err := r.reactAll(ctx, before, &seen); err != nil {
		return err
	}
	if err := r.remember(ctx, seen.answer); err != nil {
		return err
	}
	if err := r.deleteOrphans(ctx, before, &seen); err != nil {
		return err
	}
	setbacks, err := r.copyRecords(ctx, before, &seen)
	if err == nil {
		seen.copied, seen.setbacks = seen.answer.RecordsVersion, setbacks
		r.seen.Store(&seen)
	}
	return err
}

// look calls the peer, and updates r.seen.
func (r *runner) look(ctx context.Context) sighting {
	rowsArrive := r.data.progress()
	answer, err := r.patient(answerTimeout).State(ctx, &internalpb.Empty{})
	seen := *r.seen.Load()
	if seen.err = err; err != nil {
		if ctx.Err() == nil {
			// The node may be cut off from its own cluster. But if rows arrive, they may have crowded out the answer.
			if r.control.Reset(); !rowsArrive() {
				r.data.reset()
			}
			r.seen.Store(&seen)
		}
		return seen
	}
	seen.answer, seen.at, seen.aheadMs = answer, time.Now(), proto.Timestamp(answer.Now).Physical()-r.cfg.NowMs()
	seen.states = statesByDomain(answer)
	r.seen.Store(&seen)
	return seen
}

// reactAll stores the results of react.
func (r *runner) reactAll(ctx context.Context, before []*record, seen *sighting) error {
	positions, err := r.follower.Status(ctx)
	if err != nil {
		return err
	}
	var changed, lost, ended []*record
	edit := func(p *record) { react(p, seen.states[p.Domain], positions[idOf(p)]) }
	for _, p := range filter(before, isPaired) {
		next := gproto.CloneOf(p)
		if edit(next); !gproto.Equal(next, p) {
			changed = append(changed, p)
		}
		if next.Role == superseded && p.Role != superseded {
			lost = append(lost, p)
		} else if next.Step == stale && p.Step != stale {
			ended = append(ended, p)
		}
	}
	if err := r.cfg.Registry.ChangePairs(ctx, changed, edit); err != nil {
		return err
	}
	now, err := r.pairs(ctx, nil)
	if err != nil {
		return err
	}
	if len(filter(now, among(lost, claims))) == 0 { // otherwise another change has won, and the next exchange decides
		r.lowerUnchecked(ctx, 0)
	}
	r.announce(event.Error, filter(now, among(ended, atStep(stale))), stoppedFollowing)
	if lost = filter(now, among(lost, func(p *record) bool { return p.Role == superseded })); len(lost) == 0 {
		return nil
	}
	r.announce(event.Error, lost, "the peer was promoted, so this cluster has stopped serving")
	r.audit("Supersede", lost)
	return r.refreshNodes(ctx, false)
}

// react changes a paired tenant's record as the peer's state demands. theirs is nil if the peer does not know the tenant.
func react(p *record, theirs *state, position follow.Status) {
	q := theirs.GetPair()
	sameJournal := q.GetJournal() == p.Journal
	if !claims(p) && (q.GetRole() == primary || follows(p) && feeds(q, p)) {
		p.MaxLagMs = q.MaxLagMs
	}
	switch {
	case p.Role == superseded:
		if claims(q) {
			p.Generation = max(p.Generation, q.Generation) // so that a forced promotion outranks the peer
		}
		if q.GetStep() == restamping || q.GetStep() == promoted {
			p.At = q.At
		}
	case outranks(q, p) && (claims(p) || isMoving(p)) && p.Step != promoting:
		p.Role, p.Step, p.Generation, p.At, p.Unswept = superseded, steady, q.Generation, q.At, true
	case p.Role == primary:
		if sameJournal && q.Step == removed && !isMoving(p) {
			endPairing(p)
		} else if sameJournal && journals(p) && (q.Step == stale || q.Step == unusable) {
			p.Whole = q.Whole
			endJournal(q.Reason)(p)
		} else if sameJournal && theirs.Position != 0 {
			p.Whole = true
		} else if q == nil && p.Step == stale && !p.Unswept { // the peer has no copy that could rejoin
			beginJournal(p)
		}
	case p.Step == yielded:
		if claims(q) && q.Generation == p.Generation {
			p.Step, p.PeerTenant = steady, q.Tenant
		} else if q.GetStep() == unusable || sameJournal && q.Step == removed {
			endJournal("the peer has lost its copy during a switch")(p)
		}
	case p.Step == steady || p.Step == placing:
		if p.Whole = p.Whole || position.Consistent; !sameJournal || !isSource(q) || errors.Is(position.Err, follow.ErrJournalGone) {
			endJournal(cmp.Or(q.GetReason(), "the primary has ended its journal"))(p)
		} else if isRollback(position.Err) {
			endJournal(position.Err.Error())(p)
		} else if journals(q) && q.Generation > p.Generation || q.Generation > p.Generation+1 { // it has forgotten a switch
			endJournal(follow.ErrRolledBack.Error())(p)
		}
	case (p.Step == stale || p.Step == unusable) && claims(q):
		p.Generation = max(p.Generation, q.Generation) // so that a promotion outranks the peer
	}
}

// outranks reports whether the peer's claim to a tenant beats this cluster's. Of two claims, exactly one does.
func outranks(theirs, own *record) bool {
	return claims(theirs) && (theirs.Generation > own.Generation ||
		theirs.Generation == own.Generation && claims(own) && theirs.ClusterId > own.ClusterId)
}

// states returns what the peer may know of this cluster's tenants (I5).
func (r *runner) states(ctx context.Context, _ *internalpb.Empty) (*internalpb.PairStates, error) {
	peer, err1 := r.requirePeer(ctx)
	recordsVersion, err2 := r.cfg.Registry.MarksVersion(ctx)
	pairs, err3 := r.pairs(ctx, func(p *record) bool { return isPaired(p) || p.PeerId == peer.GetPeer().GetClusterId() })
	stampOf, err4 := r.stamps(ctx) // after the roles, so that those of a tenant that has yielded are final
	positions, err5 := r.follower.Status(ctx)
	now, err6 := r.cfg.Now(ctx)
	revoked, err7 := r.revoked(ctx)
	if err := cmp.Or(err1, err2, err3, err4, err5, err6, err7); err != nil {
		return nil, err
	}
	seen := r.seen.Load()
	out := &internalpb.PairStates{Now: uint64(now), RecordsVersion: recordsVersion, Adds: peer.Add != nil, Problems: map[uint64]string{},
		ClusterId: r.cluster, Revoked: revoked, Report: r.ownReport(peer)}
	if seen.err != nil {
		if out.Asks = r.id; time.Since(seen.at) > quietTime {
			out.LinkError = textOf(seen.err)
		}
	}
	for domain, p := range byDomain(pairs) {
		st := r.progressOf(p, positions[idOf(p)], seen)
		st.Stamp, out.States = stampOf(p), append(out.States, st)
		works, obstacle := r.judge(r.named(p), positions[idOf(r.named(p))])
		if st.Promotable, st.BackedUp = works, r.inspected.Load().backsUp(p); obstacle != "" {
			out.Problems[domain] = obstacle
		} else if err := positions[idOf(p)].Err; err != nil && follows(p) && isLate(st) {
			out.Problems[domain] = textOf(err)
		} else if text := r.lostProblem(peer.Name, p, st); text != "" && st.Position != 0 {
			out.Problems[domain] = text
		}
	}
	for domain, s := range seen.setbacks {
		out.Problems[domain] = s.text
	}
	return out, nil
}

// progressOf says how far a standby of this cluster has come.
func (r *runner) progressOf(p *record, position follow.Status, seen *sighting) *state {
	st := &state{Pair: p, CopiedBytes: position.CopiedBytes, Copy: position.Copy}
	if p.Role == standby && p.Step != unusable && !isNext(p) && position.Consistent {
		st.Position, st.LagMs = uint64(position.Applied), max(0, r.cfg.NowMs()+seen.aheadMs-position.Applied.Physical())
	}
	return st
}

// audit records a change that the peer has caused.
func (s *Service) audit(name string, pairs []*record) {
	for _, p := range pairs {
		s.cfg.Audit.Record(act.Act{Kind: act.Admin, Name: name, Outcome: act.OK, Tenant: p.Name, TenantID: idOf(p),
			Details: map[string]string{"peer": p.PeerId}})
	}
}

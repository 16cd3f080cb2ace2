package pair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// quietTime is how long the link may be down, or a standby fail, before that is a problem. It outlasts an election.
	quietTime = 5 * time.Second
	// lagMax is the lag that is a problem even if nothing fails.
	lagMax = time.Minute
	// verifyTime is the time after which VerifyStandby begins no further page.
	verifyTime = time.Second
)

func isLate(st *state) bool { return st.GetPosition() == 0 || st.LagMs > quietTime.Milliseconds() }

// GetStandbyStatus implements vipkvpb.StandbyServer.
func (s *Service) GetStandbyStatus(ctx context.Context, req *vipkvpb.GetStandbyStatusRequest) (*vipkvpb.StandbyStatus, error) {
	if !s.cfg.ClusterVersion.Open(version.Standby) {
		return &vipkvpb.StandbyStatus{}, nil
	}
	if peer, _, err := s.readPeer(ctx); err != nil || peer == nil {
		return &vipkvpb.StandbyStatus{}, err
	}
	return onRunner(ctx, s, vipkvpb.Standby_GetStandbyStatus_FullMethodName, req,
		func(r *runner, ctx context.Context, _ *vipkvpb.GetStandbyStatusRequest) (*vipkvpb.StandbyStatus, error) {
			if req.Check {
				if err := cmp.Or(r.inspect(ctx), r.tryKeys(ctx, 0)); err != nil {
					return nil, err
				}
			}
			return r.status(ctx, req.Tenant)
		})
}

// status describes the pair, and the tenant with a name, or all if that is empty.
func (r *runner) status(ctx context.Context, name string) (*vipkvpb.StandbyStatus, error) {
	peer, _, err1 := r.readPeer(ctx)
	pairs, err2 := r.pairs(ctx, nil)
	positions, err3 := r.follower.Status(ctx)
	if err := cmp.Or(err1, err2, err3); err != nil || peer == nil {
		return &vipkvpb.StandbyStatus{}, err
	}
	seen := r.seen.Load()
	sum := &vipkvpb.StandbySummary{Name: peer.Name, Peer: peer.Peer.Name, PeerClusterId: peer.Peer.ClusterId, PeerAddresses: peer.Peer.Addresses,
		Connected: seen.connected(), AddsAll: peer.Add != nil, AddError: r.failureOf(taskAdd)}
	if !sum.Connected {
		sum.LinkError = cmp.Or(textOf(seen.err), "it has not answered yet")
	}
	out := &vipkvpb.StandbyStatus{Summary: sum}
	for _, p := range byDomain(pairs) {
		if !isPaired(p) {
			p = r.named(p)
		}
		if !isPaired(p) && (p.Step != removed || !p.Unswept) {
			continue
		}
		t := r.describe(peer, p, positions[idOf(p)], seen)
		r.addVerdict(t, peer, p, positions, seen)
		if sum.LagMs = max(sum.LagMs, t.LagMs); t.Role == primary {
			sum.Primaries++
		} else {
			sum.Standbys++
		}
		if t.State == vipkvpb.PairState_PAIR_STATE_COPYING {
			sum.Copying++
		}
		out.Tenants = append(out.Tenants, t)
	}
	sum.Readiness = r.readiness(peer, out, seen)
	out.Tenants = slices.DeleteFunc(out.Tenants, func(t *vipkvpb.PairedTenant) bool { return name != "" && name != t.Name })
	slices.SortFunc(out.Tenants, func(a, b *vipkvpb.PairedTenant) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

func (r *runner) describe(peer *internalpb.PeerRecord, p *record, position follow.Status, seen *sighting) *vipkvpb.PairedTenant {
	progress, failure := r.progressOf(p, position, seen), seen.setbacks[p.Domain].text
	if p.Role == primary {
		progress, failure = r.peersProgress(p, seen), seen.answer.GetProblems()[p.Domain]
	} else if isLate(progress) {
		failure = cmp.Or(failure, textOf(position.Err))
	}
	if down := time.Since(seen.at); !seen.connected() && down > quietTime {
		failure = fmt.Sprintf("%s has not answered for %v (%s), and the standby falls behind; check that it runs, and the network "+
			"between the peer ports; if the primary is lost, see `vipkv standby promote --help`", peer.Peer.Name, down.Round(time.Second), textOf(seen.err))
	}
	t := &vipkvpb.PairedTenant{Name: p.Name, Id: p.Tenant, Role: p.Role, Generation: p.Generation, Position: progress.Position,
		LagMs: progress.LagMs, CopiedBytes: progress.CopiedBytes, Copy: progress.Copy, Problem: cmp.Or(lastingProblem(peer, p), failure)}
	switch q := seen.pairOf(p); {
	case p.Step == removed:
		t.Role, t.State, t.Problem = standby, vipkvpb.PairState_PAIR_STATE_REMOVING, r.failureOf(taskSweep)
	case isKept(p) && p.Step != unusable && seen.err != nil || isNext(p) && follows(p):
		t.Role, t.State, t.Problem = standby, vipkvpb.PairState_PAIR_STATE_COPYING, failure
	case p.Role == superseded && p.Unswept: // a clone could still miss writes
		t.Role, t.State = primary, vipkvpb.PairState_PAIR_STATE_SWITCHING
	case isMoving(p) || follows(p) && hasYielded(q) && q.Generation > p.Generation:
		t.State, t.Problem = vipkvpb.PairState_PAIR_STATE_SWITCHING, cmp.Or(r.failureOf(taskMove), failure)
	case waits(p, r.unchecked.Load()):
		t.State, t.Problem = vipkvpb.PairState_PAIR_STATE_WAITING, fmt.Sprintf("it is not served, because %s has restarted and %s, which may "+
			"have been promoted, has not answered since; if it was not, run `vipkv standby resume %s`, or with --all", peer.Name, peer.Peer.Name, p.Name)
	case p.Role == superseded || p.Step == promoted:
		t.State, t.LostAfter = vipkvpb.PairState_PAIR_STATE_DIVERGED, p.At
	case p.Step == stale || p.Step == unusable:
		t.State = vipkvpb.PairState_PAIR_STATE_STALE
	case !p.Whole && t.Position == 0:
		t.State = vipkvpb.PairState_PAIR_STATE_COPYING
	default:
		if t.State = vipkvpb.PairState_PAIR_STATE_FOLLOWING; t.Problem == "" && t.LagMs > lagMax.Milliseconds() {
			t.Problem = fmt.Sprintf("the standby is %d s behind; if that grows, give it more nodes, or the link more bandwidth", t.LagMs/1000)
		}
		t.Problem = cmp.Or(t.Problem, r.lostProblem(peer.Name, p, progress))
	}
	return t
}

// peersProgress says how far the standby of a primary has come. If the peer has not said so, the journal's age is the lag.
func (r *runner) peersProgress(p *record, seen *sighting) *state {
	st, theirs := new(state), seen.states[p.Domain]
	if theirs.GetPair().GetJournal() == p.Journal && p.Step != promoted {
		st.Position, st.LagMs, st.CopiedBytes, st.Copy = theirs.Position, theirs.LagMs, theirs.CopiedBytes, theirs.Copy
	}
	from := proto.Timestamp(st.Position)
	if oldest := r.oldest.Load(); from == 0 && oldest != nil && p.Whole && journals(p) {
		from = (*oldest)[idOf(p)]
	}
	if from != 0 && (!seen.connected() || time.Since(seen.at) > 2*exchangePause) {
		st.LagMs = max(0, r.cfg.NowMs()-from.Physical())
	}
	return st
}

// lastingProblem describes what only an operator can mend, or returns "".
func lastingProblem(peer *internalpb.PeerRecord, p *record) string {
	server, other := peer.GetPeer().GetName(), peer.GetName()
	if p.Role == primary {
		server, other = other, server
	}
	switch {
	case p.Role == superseded || p.Step == promoted:
		return fmt.Sprintf("%s was promoted, and lacks the writes, erasures and revocations of %s after %s; "+
			"run `vipkv standby rejoin %s --on %[2]s`", server, other, timeOf(p.At), p.Name)
	case standbyIsAhead(p):
		return fmt.Sprintf("%s, and may lack writes, erasures and revocations that the standby has; keep them with "+
			"`vipkv standby promote %s --on %s`, or drop them with `vipkv standby rejoin %[2]s --on %[3]s --discard`", p.Reason, p.Name, other)
	case p.Step == stale || p.Step == unusable:
		return fmt.Sprintf("%s, so the standby gets no more writes and revocations; "+
			"copy it anew with `vipkv standby rejoin %s --on %s`", p.Reason, p.Name, other)
	}
	return ""
}

// Health implements admin.Pairs. It reports one problem for the tenants in each state.
func (s *Service) Health(ctx context.Context) (_ *vipkvpb.StandbySummary, problems []*vipkvpb.Problem) {
	st, err := s.GetStandbyStatus(ctx, &vipkvpb.GetStandbyStatusRequest{})
	if err != nil && s.HasPeer() {
		return nil, []*vipkvpb.Problem{problem.New(problem.Unreadable, 0, "the state of the standby cannot be read")}
	}
	var firsts, refused []*vipkvpb.PairedTenant
	counts := map[vipkvpb.PairState]int{}
	group := func(t *vipkvpb.PairedTenant) vipkvpb.PairState {
		if strings.HasPrefix(t.Problem, lostNotice) { // it must not hide another tenant's problem
			return vipkvpb.PairState_PAIR_STATE_UNSPECIFIED
		}
		return t.State
	}
	for _, t := range st.GetTenants() {
		if t.WritesRefused {
			refused = append(refused, t)
		}
		if t.Problem == "" || t.WritesRefused {
			continue
		}
		if counts[group(t)]++; counts[group(t)] == 1 {
			firsts = append(firsts, t)
		}
	}
	if len(refused) > 0 {
		problems = append(problems, problem.New(problem.Standby, 0, nameSome(refused[0].Name, len(refused))+": "+refused[0].Problem))
		problems[0].Outage = true
	}
	for _, t := range firsts {
		p := problem.New(problem.Standby, 0, nameSome(t.Name, counts[group(t)])+": "+t.Problem)
		p.Outage = t.State == vipkvpb.PairState_PAIR_STATE_WAITING || t.State == vipkvpb.PairState_PAIR_STATE_SWITCHING
		problems = append(problems, p)
	}
	if text := st.GetSummary().GetAddError(); text != "" {
		problems = append(problems, problem.New(problem.Standby, 0, text))
	}
	return st.GetSummary(), problems
}

// VerifyStandby implements vipkvpb.StandbyServer.
func (s *Service) VerifyStandby(ctx context.Context, req *vipkvpb.VerifyStandbyRequest) (*vipkvpb.VerifyStandbyResponse, error) {
	return onRunner(ctx, s, vipkvpb.Standby_VerifyStandby_FullMethodName, req, (*runner).verify)
}

func (r *runner) verify(ctx context.Context, req *vipkvpb.VerifyStandbyRequest) (*vipkvpb.VerifyStandbyResponse, error) {
	peer, err1 := r.meetPeer(ctx)
	pairs, err2 := r.choosePaired(ctx, &vipkvpb.TenantChoice{Name: req.Tenant})
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	switch p := pairs[0]; {
	case isKept(p):
		return nil, errCopying(p)
	case lastingProblem(peer, p) != "":
		return nil, refuse("tenant %q: %s", p.Name, lastingProblem(peer, p))
	case claims(p) || isMoving(p):
		return nil, refuse("%s is not the standby of tenant %q now; see `vipkv standby status`", peer.Name, p.Name)
	case !p.Whole:
		return nil, errCopying(p)
	}
	resp := &vipkvpb.VerifyStandbyResponse{Resume: req.Resume}
	for began := time.Now(); ; {
		v, err := r.follower.Verify(ctx, toFollow(pairs...)[0], resp.Resume)
		if err != nil {
			return nil, err
		}
		if v.Differing > 0 { // a key may be a user's text
			resp.Differences = append(resp.Differences, fmt.Sprintf("%d rows differ, the first at the stored key %.128x", v.Differing, v.FirstDifference))
		}
		if resp.Rows, resp.Bytes, resp.Resume = resp.Rows+v.Rows, resp.Bytes+v.Bytes, v.Resume; len(v.Resume) == 0 || time.Since(began) > verifyTime {
			return resp, nil
		}
	}
}

package pair

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file decides whether a promotion would work. The standby's cluster judges each tenant, and tells the primary's.

// namesMax bounds a vipkvpb.TenantNames.
const namesMax = 100

// keepsEpochs describes a promotion while the gate version.Branches is closed.
const keepsEpochs = "until `vipkv upgrade finish` has run on the standby, a promotion keeps the epochs of streams, " +
	"so a pending call can change a new record that has the number of a lost one"

func namesOf(names []string) *vipkvpb.TenantNames {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	return &vipkvpb.TenantNames{Names: names[:min(len(names), namesMax)], Count: uint32(len(names))}
}

// clockBehind returns how long a promotion must wait until this cluster's time has passed a standby's writes.
func (s *Service) clockBehind(position follow.Status) time.Duration {
	return time.Duration(position.Received.Physical()-s.cfg.NowMs()) * time.Millisecond
}

// judge reports whether a promotion of a tenant would work now. If a complete copy could not serve, obstacle says why.
func (r *runner) judge(p *record, position follow.Status) (works bool, obstacle string) {
	in, trial := r.inspected.Load(), (*r.trials.Load())[p.GetTenant()]
	if in == nil || !promotable(p) || !position.Consistent {
		return false, ""
	}
	if behind := r.clockBehind(position); behind > behindMax {
		obstacle = fmt.Sprintf("its time is %v behind the primary's; %s", behind.Round(time.Second), clockAdvice)
	}
	if obstacle = cmp.Or(in.obstacle, trial.failure, obstacle); obstacle != "" {
		return false, "the standby cannot take over: " + obstacle
	}
	return in.external[p.Tenant] == nil || !trial.at.IsZero(), ""
}

// addVerdict adds to the description of a tenant whether it can be promoted, and the state of its bound.
func (r *runner) addVerdict(
	t *vipkvpb.PairedTenant, peer *internalpb.PeerRecord, p *record, positions map[proto.TenantID]follow.Status, seen *sighting,
) {
	p = r.named(p)
	works, obstacle := r.judge(p, positions[idOf(p)])
	if p.Role == primary {
		works = seen.connected() && seen.states[p.Domain].GetPromotable()
	}
	t.Promotable, t.KeepsOldCopy, t.MaxLagMs, t.MaxLagEnforced = works, isKept(p), p.MaxLagMs, isBounded(p)
	if isKept(p) && p.Role == superseded {
		t.LostAfter = p.At
	}
	if obstacle = cmp.Or(obstacle, r.idleProblem(p)); p.Role == superseded && !p.Unswept {
		t.LostUntil = p.Since
	}
	if t.WritesRefused = r.AdmitWrite(idOf(p)) != nil; t.WritesRefused {
		obstacle = fmt.Sprintf("writes are refused, because the standby is more than %v behind; unless that was promoted, "+
			"`vipkv standby resume %s --lift-max-lag --on %s` accepts them", maxLagOf(p), p.Name, peer.Name)
	}
	if t.Problem != "" && obstacle != "" {
		t.Problem += ". Also, "
	}
	t.Problem += obstacle
}

// ownReport returns this cluster's SiteReport, or nil before its inspection.
func (r *runner) ownReport(peer *internalpb.PeerRecord) *internalpb.SiteReport {
	in := r.inspected.Load()
	if in == nil {
		return nil
	}
	return &internalpb.SiteReport{Addresses: in.addresses, Unprotected: namesOf(in.unprotected), MaxLagMs: peer.Add.GetMaxLagMs(),
		ClusterVersion: uint32(r.cfg.ClusterVersion.Current())}
}

// readiness sums up a status that has all tenants. It returns nil before the cluster's inspection.
func (r *runner) readiness(peer *internalpb.PeerRecord, st *vipkvpb.StandbyStatus, seen *sighting) *vipkvpb.StandbyReadiness {
	in, theirs := r.inspected.Load(), cmp.Or(seen.answer.GetReport(), peer.Report)
	if in == nil {
		return nil
	}
	var unpromotable []string
	sound, paired := st.Summary.Connected && st.Summary.AddError == "", map[string]bool{}
	for _, t := range st.Tenants {
		if t.State == vipkvpb.PairState_PAIR_STATE_REMOVING {
			continue
		}
		if paired[t.Name] = true; !t.Promotable {
			unpromotable = append(unpromotable, t.Name)
		}
		sound = sound && t.Promotable && t.State == vipkvpb.PairState_PAIR_STATE_FOLLOWING && t.Problem == ""
	}
	still := func(names []string) []string { // some may have been added since the inspections
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return paired[name] })
	}
	missing := slices.Clone(theirs.GetUnprotected().GetNames())
	unnamed := theirs.GetUnprotected().GetCount() - uint32(len(missing))
	for _, s := range seen.states {
		if s.Pair.GetRole() == primary { // its standby may not have been created
			missing = append(missing, s.Pair.Name)
		}
	}
	out := &vipkvpb.StandbyReadiness{Problems: r.differences(peer, in, seen), Unpromotable: namesOf(unpromotable),
		Unprotected: namesOf(still(in.unprotected)), PeerUnprotected: namesOf(still(missing))}
	out.PeerUnprotected.Count += unnamed
	if skipped := still(in.skipped); peer.Add != nil && len(skipped) > 0 {
		out.Problems = append(out.Problems, fmt.Sprintf("%s: restores, clones and imports get no standby by themselves; "+
			"run `vipkv standby add %s --from %s`", nameSome(skipped[0], len(skipped)), skipped[0], peer.Name))
	}
	if slices.ContainsFunc(st.Tenants, func(t *vipkvpb.PairedTenant) bool { return t.Role == standby }) && !r.cfg.ClusterVersion.Open(version.Branches) {
		out.Problems = append(out.Problems, keepsEpochs)
	}
	out.Ready = sound && len(out.Problems) == 0
	return out
}

// differences describes what only one of the clusters has: a way to the other, the newer cluster version, or a backup job.
func (r *runner) differences(peer *internalpb.PeerRecord, in *inspection, seen *sighting) (problems []string) {
	if !seen.connected() || seen.answer.Report == nil {
		return nil
	}
	here, there := peer.Name, peer.Peer.Name
	if failure := seen.answer.LinkError; failure != "" {
		problems = append(problems, fmt.Sprintf("the link works in one direction only: %s does not reach %s (%s); "+
			"check the firewall, or give the right address with `vipkv standby pair --link`", there, here, failure))
	}
	if own, theirs := uint32(r.cfg.ClusterVersion.Current()), seen.answer.Report.ClusterVersion; own != theirs {
		problems = append(problems, fmt.Sprintf("%s has the cluster version %d, and %s has %d; run `vipkv upgrade finish` on both",
			here, own, there, theirs))
	}
	lacking := map[string][]string{}
	for _, p := range filter(r.cfg.Fences.Pairs(), isNamed) {
		if theirs := seen.states[p.Domain]; theirs.GetBackedUp() && !in.backsUp(p) {
			lacking[here] = append(lacking[here], p.Name)
		} else if theirs != nil && !theirs.BackedUp && in.backsUp(p) {
			lacking[there] = append(lacking[there], p.Name)
		}
	}
	for _, site := range []string{here, there} {
		if names := lacking[site]; len(names) > 0 {
			problems = append(problems, fmt.Sprintf("%s: %s has no backup job, so nothing is backed up while it is the primary; "+
				"run the same job on both clusters", nameSome(names[0], len(names)), site))
		}
	}
	return problems
}

package copies

import (
	"slices"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/printable"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func readyLine(r *vipkvpb.StandbyReadiness) string {
	switch {
	case r == nil:
		return "the readiness was not checked, because a node has an older binary\n"
	case r.Ready:
		return "ready: a promotion would work now\n"
	case r.Unpromotable.GetCount() > 0:
		return printable.Line("not ready: no promotion is assured for "+sites.List(r.Unpromotable)) + "\n"
	}
	return "not ready: a promotion would work, but the pair needs attention\n"
}

func unprotectedLines(s *vipkvpb.StandbyStatus) (text string) {
	for _, line := range sites.Unprotected(s.Summary) {
		text += printable.Line(line) + "\n"
	}
	return text
}

// leftOut names the tenants that --all does not reach, because they are not paired.
func (s *standbyCall) leftOut(status *vipkvpb.StandbyStatus) string {
	if !s.tenants.All {
		return ""
	}
	return unprotectedLines(status)
}

func promotableText(s *vipkvpb.StandbySummary, t *vipkvpb.PairedTenant) string {
	switch {
	case t.Promotable && t.KeepsOldCopy:
		return "the old copy"
	case t.Promotable:
		return "yes"
	case t.Role == vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED || t.KeepsOldCopy && t.LostAfter != 0:
		return "with --force"
	case s.Readiness == nil || t.Role == vipkvpb.PairRole_PAIR_ROLE_PRIMARY && !s.Connected:
		return "unknown"
	}
	return "no"
}

func maxLagText(t *vipkvpb.PairedTenant) string {
	switch {
	case t.MaxLagMs == 0:
		return "-"
	case t.WritesRefused:
		return standbyLag(t.MaxLagMs) + ", exceeded"
	case t.Role == vipkvpb.PairRole_PAIR_ROLE_PRIMARY && !t.MaxLagEnforced:
		return standbyLag(t.MaxLagMs) + ", pending"
	}
	return standbyLag(t.MaxLagMs)
}

func readinessJSON(r *vipkvpb.StandbyReadiness) cli.Object {
	if r == nil {
		return nil
	}
	o := cli.Object{"ready": r.Ready, "problems": append([]string{}, r.Problems...)}
	for key, n := range map[string]*vipkvpb.TenantNames{
		"unpromotable": r.Unpromotable, "unprotected": r.Unprotected, "peer_unprotected": r.PeerUnprotected,
	} {
		o[key], o[key+"_count"] = append([]string{}, n.GetNames()...), n.GetCount()
	}
	return o
}

// IgnoreStandby turns those problems of the pair into warnings that stop no tenant.
func IgnoreStandby(s *vipkvpb.StatusResponse) {
	s.ProblemDetails = slices.DeleteFunc(s.ProblemDetails, func(p *vipkvpb.Problem) bool {
		if p.Kind != string(problem.Standby) || p.Outage {
			return false
		}
		s.Warnings, s.Problems = append(s.Warnings, p.Text), slices.DeleteFunc(s.Problems, func(text string) bool { return text == p.Text })
		return true
	})
}

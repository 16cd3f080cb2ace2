package copies

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/printable"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const standbyStatusHelp = `Shows the link and the paired tenants, as one cluster sees them. The lag is the age of the newest
state that the standby has: a promotion now would lose the writes of that time.

The command checks whether a promotion would work now: each tenant's copy and keys, the standby's
clock and disks, both directions of the link, and the backup jobs. It names the tenants without a
standby. If it finds a problem, it says what to do, and the exit code is 12. A first copy in
progress is no problem, but the pair is not ready until it is complete ("ready" with --json).`

func newStandbyStatus(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "status [NAME]", Short: "Show each tenant's lag, and whether a promotion would work", Long: standbyStatusHelp,
		PreRun: func(_ *cobra.Command, args []string) { s.tenants.All = s.tenants.All || len(args) == 0 }}
	return s.onSite(c, "on", "the cluster to ask", "all paired tenants, as without a name", func(ctx context.Context) error {
		status, err := s.paired(ctx)
		if err != nil {
			return err
		}
		problems := standbyProblems(status)
		if a.JSON {
			o := standbyJSON(status)
			o["healthy"], o["problems"], o["ready"] = len(problems) == 0, problems, status.Summary.GetReadiness().GetReady()
			err = a.PrintJSON(o)
		} else {
			err = printStandby(a, status, problems)
		}
		if err != nil || len(problems) == 0 {
			return err
		}
		return cli.ProblemsError(problems, "")
	})
}

// paired returns the status of the chosen tenants. It fails if a named one is not paired.
func (s *standbyCall) paired(ctx context.Context) (*vipkvpb.StandbyStatus, error) {
	status, err := s.admin.CheckStandby(ctx, s.tenants.Name)
	if err == nil && !s.tenants.All && len(status.Tenants) == 0 {
		return nil, cli.Failf(cli.ExitNotFound, "vipkv standby add gives a tenant a standby", "there is no paired tenant %q", s.tenants.Name)
	}
	return status, err
}

func standbyProblems(s *vipkvpb.StandbyStatus) []string {
	problems := []string{}
	if s.Summary != nil && !s.Summary.Connected {
		problems = append(problems, fmt.Sprintf("the link to %s is down: %s", s.Summary.Peer, s.Summary.LinkError))
	}
	if text := s.Summary.GetAddError(); text != "" {
		problems = append(problems, text)
	}
	for _, t := range s.Tenants {
		if t.Problem != "" {
			problems = append(problems, t.Name+": "+t.Problem)
		}
	}
	return append(problems, s.Summary.GetReadiness().GetProblems()...)
}

func printStandby(a *cli.App, s *vipkvpb.StandbyStatus, problems []string) error {
	if s.Summary == nil {
		return a.Printf("the cluster has no peer; vipkv standby pair links it to one\n")
	}
	text := StandbyLine(s.Summary)
	if s.Summary.AddsAll {
		text += "new tenants get a standby\n"
	}
	if err := a.Printf("%s%s%s\n", text, unprotectedLines(s), readyLine(s.Summary.Readiness)); err != nil {
		return err
	}
	rows := [][]string{{"TENANT", "ROLE", "STATE", "GENERATION", "LAG", "MAX LAG", "PROMOTABLE"}}
	for _, t := range s.Tenants {
		lag := "-"
		switch {
		case t.State == vipkvpb.PairState_PAIR_STATE_COPYING:
			if lag = cli.Size(t.CopiedBytes) + " copied"; t.Copy != nil {
				lag += " (" + cli.WorkText(t.Copy) + ")"
			}
		case t.LostAfter != 0:
			lag = "lost after " + restore.TimeText(t.LostAfter)
		case t.Position != 0:
			lag = standbyLag(t.LagMs)
		}
		rows = append(rows, []string{t.Name, proto.Word(t.Role), proto.Word(t.State), cli.U64(t.Generation), lag, maxLagText(t), promotableText(s.Summary, t)})
	}
	if err := a.Table(rows); err != nil {
		return err
	}
	return a.PrintProblems(problems)
}

func standbyLag(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// StandbyLine sums up a cluster's pairing. It is empty without a peer.
func StandbyLine(s *vipkvpb.StandbySummary) string {
	if s == nil {
		return ""
	}
	link := "down"
	if s.Connected {
		link = "up"
	}
	return printable.Line(fmt.Sprintf("%s is paired with %s: link %s, primaries %d, standbys %d, copying %d, lag %s",
		s.Name, s.Peer, link, s.Primaries, s.Standbys, s.Copying, standbyLag(s.LagMs))) + "\n"
}

// StandbySummaryJSON returns nil for a cluster without a peer.
func StandbySummaryJSON(s *vipkvpb.StandbySummary) cli.Object {
	if s == nil {
		return nil
	}
	return cli.Object{"name": s.Name, "peer": s.Peer, "peer_cluster_id": s.PeerClusterId, "peer_addresses": s.PeerAddresses,
		"connected": s.Connected, "link_error": s.LinkError, "primaries": s.Primaries, "standbys": s.Standbys,
		"copying": s.Copying, "lag_ms": s.LagMs, "adds_all": s.AddsAll, "add_error": s.AddError, "readiness": readinessJSON(s.Readiness)}
}

func standbyJSON(s *vipkvpb.StandbyStatus) cli.Object {
	tenants := []cli.Object{}
	for _, t := range s.Tenants {
		o := cli.Object{"name": t.Name, "id": t.Id, "role": proto.Word(t.Role), "state": proto.Word(t.State), "generation": t.Generation,
			"position": t.Position, "lag_ms": t.LagMs, "copied_bytes": t.CopiedBytes, "problem": t.Problem,
			"promotable": t.Promotable, "max_lag_ms": t.MaxLagMs, "max_lag_enforced": t.MaxLagEnforced, "writes_refused": t.WritesRefused,
			"keeps_old_copy": t.KeepsOldCopy}.WithText("position").WithWork("copy", t.Copy)
		if t.LostAfter != 0 {
			o["lost_after"], o["lost_after_ms"] = t.LostAfter, proto.Timestamp(t.LostAfter).Physical()
			o.WithText("lost_after")
		}
		tenants = append(tenants, o)
	}
	return cli.Object{"standby": StandbySummaryJSON(s.Summary), "tenants": tenants}
}

const standbyVerifyHelp = `Compares all stored rows of a tenant on both clusters, while it serves. Rows that are written
meanwhile are left out. If the copy differs, the exit code is 12.

The standby does the work. Asked on the primary, the command uses the context that has the peer's name.`

func newStandbyVerify(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "verify NAME|--all", Short: "Check that a tenant's standby has the same data", Long: standbyVerifyHelp}
	return s.onSite(c, "on", "either cluster", "all paired tenants", func(ctx context.Context) error {
		status, err := s.paired(ctx)
		if err != nil {
			return err
		}
		var peer *client.Admin
		if len(sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_PRIMARY)) > 0 {
			cl, err := openSite(ctx, a, status.Summary.Peer)
			if err != nil {
				return cli.Usagef("name the standby's context with --on", "%w", err)
			}
			defer cl.Close()
			peer = cl.Admin()
		}
		return s.verify(ctx, status, peer)
	})
}

func (s *standbyCall) verify(ctx context.Context, status *vipkvpb.StandbyStatus, peer *client.Admin) error {
	tenants, results, text, differing := status.Tenants, []cli.Object{}, "", 0
	for i, t := range tenants {
		standby := s.admin
		if t.Role == vipkvpb.PairRole_PAIR_ROLE_PRIMARY {
			standby = peer
		}
		show := func(v sites.Verification) {
			s.ShowProgress(fmt.Sprintf("tenant %s (%d of %d): %s compared", t.Name, i+1, len(tenants), cli.Size(v.Bytes)))
		}
		show(sites.Verification{})
		v, err := sites.Verify(ctx, standby, t.Name, show)
		if err != nil {
			return err
		}
		verdict := "is identical"
		if len(v.Differences) > 0 {
			verdict, differing = "differs", differing+1
		}
		text += fmt.Sprintf("tenant %s %s: %d rows, %s\n", t.Name, verdict, v.Rows, cli.Size(v.Bytes))
		for _, d := range v.Differences {
			text += "  " + printable.Line(d) + "\n"
		}
		results = append(results, cli.Object{"name": t.Name, "rows": v.Rows, "bytes": v.Bytes, "differences": append([]string{}, v.Differences...)})
	}
	if s.ShowProgress(""); len(tenants) == 0 {
		text = "no tenant is paired\n"
	}
	if err := s.Result(cli.Object{"identical": differing == 0, "tenants": results}, "%s%s", text, s.leftOut(status)); err != nil || differing == 0 {
		return err
	}
	return cli.Failf(cli.ExitProblems, "run vipkv range verify on both clusters; then copy the tenant anew with vipkv standby remove and add",
		"tenants whose standby differs: %d", differing)
}

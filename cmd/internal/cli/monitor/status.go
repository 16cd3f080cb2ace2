package monitor

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/cluster"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/printable"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const statusHelp = `Shows the state of the cluster and its problems (needs the admin
credential).

If all nodes answer, their clocks are correct, and each range has a leader and three live
replicas, the last line is "no problems" and the exit code is 0. Otherwise the command lists the
problems, and the exit code is 12.

A cluster that has lost its quorum cannot check credentials for long. If no status arrives
within --timeout, the command asks each endpoint directly, for at most 3 s more. It then shows
which endpoints answer, which nodes they miss, and what to do; the exit code is 12. Give all
nodes in --endpoints to see the most. If no endpoint answers, the exit code is 6.

With --json, the same result is in the fields "healthy", "problems" and "advice". The field
"problem_details" adds each problem's age, its reason and the command that fixes it.

A line says which failures the cluster survives now; that is the field "survival". Warnings,
such as a zone whose loss would stop a range or a tenant at 80 % of a quota, do not change the
exit code. They are in the field "warnings". A node that sheds load is a warning too, and has
the field "overload" in "nodes". So is a lead of the cluster's time, in the field "lead_ms".

With --watch, the status is shown every 2 s until you interrupt it, also while no node answers.
With --json, each view is a line of its own.`

func newStatus(a *cli.App) *cobra.Command {
	var alone bool
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the state of the cluster and its problems",
		Long:  statusHelp, Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			s, err := cl.Admin().Status(c.Context())
			if err != nil {
				return diagnose(c.Context(), a, cl, err)
			}
			if alone {
				copies.IgnoreStandby(s)
			}
			return showStatus(a, s, copies.BackupStatus(c.Context(), cl, s))
		}),
	}
	c.Flags().BoolVar(&alone, "ignore-standby", false, "show the standby's problems as warnings, unless they stop a tenant")
	return c
}

// showStatus prints the status. If the cluster has problems, showStatus also returns an error, so that the command
// exits with cli.ExitProblems.
func showStatus(a *cli.App, s *vipkvpb.StatusResponse, backups *vipkvpb.ListBackupsResponse) (err error) {
	if a.JSON {
		o := statusJSON(s)
		if backups != nil {
			o["backups"] = copies.BackupsJSON(backups)
			o["backup_uncovered"], o["backup_uncovered_count"] = append([]string{}, backups.Uncovered...), backups.UncoveredCount
		}
		err = a.PrintJSON(o)
	} else {
		err = printStatus(a, s, backups)
	}
	if err != nil || len(s.Problems) == 0 {
		return err
	}
	return cli.ProblemsError(s.Problems, adviceFor(s))
}

// adviceFor says what to do if a quorum is missing. Otherwise it returns "".
func adviceFor(s *vipkvpb.StatusResponse) string {
	if s.WithoutQuorum > 0 || s.PlacementLeaderNode == 0 && slices.ContainsFunc(s.Nodes,
		func(n *vipkvpb.Node) bool { return n.State != vipkvpb.NodeState_NODE_STATE_LIVE }) {
		return quorumAdvice
	}
	return ""
}

func statusJSON(s *vipkvpb.StatusResponse) cli.Object {
	problems := s.Problems
	if problems == nil {
		problems = []string{}
	}
	o := cli.Object{
		"cluster_id": s.ClusterId, "version": s.Version, "answering_node": s.AnsweringNode,
		"placement_leader_node": s.PlacementLeaderNode, "nodes": cluster.NodesJSON(s.Nodes),
		"healthy": len(problems) == 0, "problems": problems, "cluster_version": max(s.ClusterVersion, 1),
	}
	o["warnings"], o["lead_ms"] = append([]string{}, s.Warnings...), s.LeadMs
	details := []cli.Object{}
	for _, p := range s.ProblemDetails {
		details = append(details, cli.Object{"kind": p.Kind, "text": p.Text, "reason": p.Reason, "remedy": p.Remedy,
			"command": p.Command, "age_ms": p.AgeMs, "outage": p.Outage, "node": p.NodeId})
	}
	o["problem_details"], o["ancestors"] = details, ancestorsJSON(s)
	if s.Standby != nil {
		o["standby"] = copies.StandbySummaryJSON(s.Standby)
	}
	if s.Survival != nil {
		o["survival"] = survivalJSON(s.Survival)
	}
	if advice := adviceFor(s); advice != "" {
		o["advice"] = advice
	}
	if s.PlacementLeaderNode != 0 {
		o["ranges"], o["under_replicated"], o["tenants"] = s.Ranges, s.UnderReplicated, s.Tenants
		o["without_leader"], o["without_quorum"] = s.WithoutLeader, s.WithoutQuorum
	}
	return o
}

func survivalJSON(s *vipkvpb.Survival) cli.Object {
	levels := []cli.Object{}
	for _, l := range s.Levels {
		atRisk := []cli.Object{}
		for _, d := range l.AtRisk {
			atRisk = append(atRisk, cli.Object{"name": d.Name, "ranges": d.Ranges, "range": d.RangeId})
		}
		levels = append(levels, cli.Object{"level": l.Level, "domains": l.Domains, "at_risk": atRisk})
	}
	return cli.Object{"nodes": s.Nodes, "stopped_ranges": s.StoppedRanges, "levels": levels}
}

// survivalLine says which failures the cluster survives. It is empty if that is not known.
func survivalLine(s *vipkvpb.Survival) string {
	if s == nil {
		return ""
	}
	return "the cluster " + printable.Line(locality.Survives(s)) + "\n"
}

func printStatus(a *cli.App, s *vipkvpb.StatusResponse, backups *vipkvpb.ListBackupsResponse) error {
	err := a.Printf("cluster %s, version %s, answered by node %d\n%s",
		s.ClusterId, s.Version, s.AnsweringNode, cluster.VersionAndPins(s)+lineageLines(s))
	if err != nil {
		return err
	}
	nodes := cluster.NodeRows(s.Nodes)
	if s.PlacementLeaderNode == 0 {
		err = a.Printf("placement driver: does not answer\n\n")
		nodes = basicNodeRows(s.Nodes)
	} else {
		err = a.Printf("placement driver: node %d\n"+
			"ranges: %d, under-replicated %d, without a leader %d, without a quorum %d\ntenants: %d\n%s%s\n",
			s.PlacementLeaderNode, s.Ranges, s.UnderReplicated, s.WithoutLeader, s.WithoutQuorum, s.Tenants,
			survivalLine(s.Survival), copies.BackupLines(backups)+copies.StandbyLine(s.Standby))
	}
	if err != nil {
		return err
	}
	if err := a.Table(nodes); err != nil {
		return err
	}
	if len(s.Warnings) > 0 {
		if err := a.PrintList("warnings", s.Warnings); err != nil {
			return err
		}
	}
	return a.PrintProblems(s.Problems)
}

// basicNodeRows lists the nodes with the information that is available without the placement driver.
func basicNodeRows(nodes []*vipkvpb.Node) [][]string {
	rows := [][]string{{"NODE", "STATE", "CLIENTS", "PEERS", "METRICS"}}
	for _, n := range nodes {
		rows = append(rows, []string{
			cli.U64(n.Id), proto.Word(n.State), n.ClientAddress, n.PeerAddress, n.HttpAddress,
		})
	}
	return rows
}

package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/tenants"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const clusterPlaceHelp = `Sets the nodes, the replicas and the preferred leaders of the system range, or shows them if
no flag changes them. Every write gets its timestamp from that range's leader. So give the range
five replicas if a tenant has five, and keep its leader near the clients that write most.

By default, the range lies on the shared nodes. Move it to a pool with --require, and the tenants
in pools keep serving while the shared nodes are down or overloaded. Add the pool's nodes first.

Each call replaces the whole policy. As with vipkv tenant place, it is refused if a flag that is
left out would weaken the policy.

With --wait, the command returns when the range is in place. It exits with 4 if the policy cannot
be met.

  vipkv cluster place --replicas 5 --leaders region=eu --wait
  vipkv cluster place --require pool=system --exclusive --wait
  vipkv cluster place
  vipkv cluster place --reset`

func newClusterPlace(a *cli.App) *cobra.Command {
	var require, leaders []string
	var reset, wait bool
	var waitMax time.Duration
	policy := &vipkvpb.PlacementPolicy{}
	c := &cobra.Command{
		Use: "place", Short: "Set the nodes, replicas and preferred leaders of the system range, or show them",
		Long: clusterPlaceHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			ctx, changed := c.Context(), c.Flags().Changed
			set := changed("require") || changed("leaders") || changed("replicas") || changed("exclusive")
			if set && reset {
				return cli.Usagef("", "--reset excludes --require, --leaders, --replicas and --exclusive")
			}
			if policy.Replicas != 3 && policy.Replicas != 5 {
				return cli.Usagef("", "--replicas must be 3 or 5")
			}
			policy.Require, err = tenants.ParseRequired(require)
			if err != nil {
				return err
			}
			if policy.Leaders, err = cli.ParseLabels("leaders", leaders); err != nil {
				return err
			}
			cl, err := a.Open(ctx)
			if err != nil {
				return err
			}
			defer cl.Close()
			p, err := cl.Admin().SystemRangePlacement(ctx)
			switch {
			case err != nil:
			case set:
				if err := tenants.RefuseOmissions("the system range", p.Policy, changed); err != nil {
					return err
				}
				p, err = cl.Admin().PlaceSystemRange(ctx, policy)
			case reset:
				p, err = cl.Admin().PlaceSystemRange(ctx, nil)
			}
			if err == nil && (wait || changed("wait-max")) {
				p, err = awaitSystemRange(ctx, a, cl.Admin(), waitMax)
			}
			if err != nil {
				return err
			}
			return printSystemRange(a, p)
		},
	}
	f := c.Flags()
	f.StringArrayVar(&require, "require", nil, "labels that the node of each replica must have: KEY=VALUE,... or none")
	f.StringArrayVar(&leaders, "leaders", nil, "labels of the nodes that should lead: KEY=VALUE,...")
	f.Uint32Var(&policy.Replicas, "replicas", 3, "number of replicas: 3 or 5")
	f.BoolVar(&policy.Exclusive, "exclusive", false, "let the required pool refuse the calls of tenants outside it")
	f.BoolVar(&reset, "reset", false, "remove the policy")
	f.BoolVar(&wait, "wait", false, "return when the replicas and the leader have moved")
	f.DurationVar(&waitMax, "wait-max", 0, "like --wait, but give up after this time")
	return c
}

// awaitSystemRange returns the system range's placement once it follows its policy.
func awaitSystemRange(
	ctx context.Context, a *cli.App, admin *client.Admin, waitMax time.Duration,
) (p *vipkvpb.TenantPlacement, err error) {
	err = a.AwaitProgress(ctx, waitMax, "the policy is saved, and the cluster continues by itself", func() (cli.Progress, error) {
		if p, err = admin.SystemRangePlacement(ctx); err != nil {
			return cli.Progress{}, err
		}
		if len(p.Missing) > 0 {
			return cli.Progress{}, cli.Failf(cli.ExitConflict, "the policy stays, and takes effect when you add such nodes; "+
				"vipkv node list shows their labels", "the system range %s", strings.Join(p.Missing, "; it "))
		}
		return cli.Progress{Done: p.RangesPlaced == p.Ranges, Part: uint64(p.RangesPlaced), Whole: uint64(p.Ranges),
			Detail: p.Note, Text: "the system range is on " + cli.NodeList(p.Nodes)}, nil
	})
	return p, err
}

func printSystemRange(a *cli.App, p *vipkvpb.TenantPlacement) error {
	placed := p.RangesPlaced == p.Ranges
	if a.JSON {
		return a.PrintJSON(cli.Object{"policy": tenants.PolicyJSON(p.Policy), "placed": placed, "nodes": append([]uint64{}, p.Nodes...),
			"note": p.Note, "missing": append([]string{}, p.Missing...)})
	}
	state := "placed"
	if !placed {
		state = "not placed yet"
	}
	rows := [][]string{{"policy", tenants.PolicyText(p.Policy)}, {"system range", fmt.Sprintf("%s, on %s", state, cli.NodeList(p.Nodes))}}
	for _, text := range p.Missing {
		rows = append(rows, []string{"missing", text})
	}
	if p.Note != "" {
		rows = append(rows, []string{"note", p.Note})
	}
	return a.Table(rows)
}

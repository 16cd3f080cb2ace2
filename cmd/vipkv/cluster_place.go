package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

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

func newClusterPlace(a *app) *cobra.Command {
	var require, leaders []string
	var reset, wait bool
	var waitMax time.Duration
	policy := &vipkvpb.PlacementPolicy{}
	c := &cobra.Command{
		Use: "place", Short: "Set the nodes, replicas and preferred leaders of the system range, or show them",
		Long: clusterPlaceHelp, Args: argsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			ctx, changed := c.Context(), c.Flags().Changed
			set := changed("require") || changed("leaders") || changed("replicas") || changed("exclusive")
			if set && reset {
				return usagef("", "--reset excludes --require, --leaders, --replicas and --exclusive")
			}
			if policy.Replicas != 3 && policy.Replicas != 5 {
				return usagef("", "--replicas must be 3 or 5")
			}
			policy.Require, err = parseRequired(require)
			if err != nil {
				return err
			}
			if policy.Leaders, err = parseLabels("leaders", leaders); err != nil {
				return err
			}
			cl, err := a.open(ctx)
			if err != nil {
				return err
			}
			defer cl.Close()
			p, err := cl.Admin().SystemRangePlacement(ctx)
			switch {
			case err != nil:
			case set:
				if err := refuseOmissions("the system range", p.Policy, changed); err != nil {
					return err
				}
				p, err = cl.Admin().PlaceSystemRange(ctx, policy)
			case reset:
				p, err = cl.Admin().PlaceSystemRange(ctx, nil)
			}
			if err == nil && (wait || changed("wait-max")) {
				p, err = a.awaitSystemRange(ctx, cl.Admin(), waitMax)
			}
			if err != nil {
				return err
			}
			return a.printSystemRange(p)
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
func (a *app) awaitSystemRange(
	ctx context.Context, admin *client.Admin, waitMax time.Duration,
) (p *vipkvpb.TenantPlacement, err error) {
	err = a.awaitProgress(ctx, waitMax, "the policy is saved, and the cluster continues by itself", func() (progress, error) {
		if p, err = admin.SystemRangePlacement(ctx); err != nil {
			return progress{}, err
		}
		if len(p.Missing) > 0 {
			return progress{}, failf(exitConflict, "the policy stays, and takes effect when you add such nodes; "+
				"vipkv node list shows their labels", "the system range %s", strings.Join(p.Missing, "; it "))
		}
		return progress{done: p.RangesPlaced == p.Ranges, part: uint64(p.RangesPlaced), whole: uint64(p.Ranges),
			detail: p.Note, text: "the system range is on " + nodeList(p.Nodes)}, nil
	})
	return p, err
}

func (a *app) printSystemRange(p *vipkvpb.TenantPlacement) error {
	placed := p.RangesPlaced == p.Ranges
	if a.json {
		return a.printJSON(object{"policy": policyJSON(p.Policy), "placed": placed, "nodes": append([]uint64{}, p.Nodes...),
			"note": p.Note, "missing": append([]string{}, p.Missing...)})
	}
	state := "placed"
	if !placed {
		state = "not placed yet"
	}
	rows := [][]string{{"policy", policyText(p.Policy)}, {"system range", fmt.Sprintf("%s, on %s", state, nodeList(p.Nodes))}}
	for _, text := range p.Missing {
		rows = append(rows, []string{"missing", text})
	}
	if p.Note != "" {
		rows = append(rows, []string{"note", p.Note})
	}
	return a.table(rows)
}

package tenants

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/placement/schedule"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const tenantPlaceHelp = `Says where a tenant's data belongs, or shows that if no flag changes it. A node's labels
are those of vipkv start --locality. A node with the label pool holds only the tenants that
require its pool. With --exclusive, it also refuses the calls of other tenants, instead of
forwarding them. For a tenant in a pool, the output says what it still depends on.

Each call replaces the whole policy. It is refused if it would drop the required labels, two
of five replicas or --exclusive because their flag is left out; --require none, --replicas 3 and
--exclusive=false drop them.

A policy that the cluster cannot meet is kept and never weakened: vipkv status says what is
missing, and the data stays where it is meanwhile.

With --wait, the command returns when all ranges have moved, and the nodes that the policy
excludes have deleted and compacted their copies. It exits with 4 if the policy cannot be met.

  vipkv tenant place acme --require pool=vip --replicas 5 --leaders zone=a --wait
  vipkv tenant place acme
  vipkv tenant place acme --reset --wait`

func newTenantPlace(a *cli.App) *cobra.Command {
	var require, leaders []string
	var reset, wait bool
	var waitMax time.Duration
	policy := &vipkvpb.PlacementPolicy{}
	c := &cobra.Command{
		Use: "place NAME", Short: "Place a tenant on certain nodes, or show its placement",
		Long: tenantPlaceHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			name, changed := args[0], c.Flags().Changed
			set := changed("require") || changed("leaders") || changed("replicas") || changed("exclusive")
			if set && reset {
				return cli.Usagef("", "--reset excludes --require, --leaders, --replicas and --exclusive")
			}
			if policy.Replicas != 3 && policy.Replicas != 5 {
				return cli.Usagef("", "--replicas must be 3 or 5")
			}
			policy.Require, err = ParseRequired(require)
			if err != nil {
				return err
			}
			if policy.Leaders, err = cli.ParseLabels("leaders", leaders); err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			var p *vipkvpb.TenantPlacement
			switch {
			case set:
				if p, err = cl.Admin().TenantPlacement(c.Context(), name); err != nil {
					break
				}
				if err := RefuseOmissions("tenant "+name, p.Policy, changed); err != nil {
					return err
				}
				p, err = cl.Admin().PlaceTenant(c.Context(), name, policy)
			case reset:
				p, err = cl.Admin().PlaceTenant(c.Context(), name, nil)
			default:
				p, err = cl.Admin().TenantPlacement(c.Context(), name)
			}
			if err != nil {
				return fmt.Errorf("tenant %q: %w", name, err)
			}
			if policy.Exclusive && !p.Policy.GetExclusive() {
				return cli.Failf(cli.ExitConflict, "upgrade the cluster", "the policy was saved without --exclusive, which the node does not know")
			}
			if wait || changed("wait-max") {
				if p, err = awaitPlacement(c.Context(), a, cl.Admin(), name, waitMax); err != nil {
					return err
				}
			}
			return printPlacement(a, name, p)
		},
	}
	f := c.Flags()
	f.StringArrayVar(&require, "require", nil, "labels that the node of each replica must have: KEY=VALUE,... or none")
	f.StringArrayVar(&leaders, "leaders", nil, "labels of the nodes that should lead: KEY=VALUE,...")
	f.Uint32Var(&policy.Replicas, "replicas", 3, "number of replicas: 3 or 5")
	f.BoolVar(&policy.Exclusive, "exclusive", false, "let the required pool refuse the calls of tenants outside it")
	f.BoolVar(&reset, "reset", false, "remove the policy")
	f.BoolVar(&wait, "wait", false, "return when the data has moved, and the old copies are gone")
	f.DurationVar(&waitMax, "wait-max", 0, "like --wait, but give up after this time")
	return c
}

// RefuseOmissions fails if the subject's policy, which may be nil, would become weaker because a flag was left out. The
// data would begin to leave its pool or region at once.
func RefuseOmissions(subject string, old *vipkvpb.PlacementPolicy, given func(flag string) bool) error {
	switch labels := schedule.Labels(old.GetRequire()).String(); {
	case labels != "" && !given("require"):
		return cli.Failf(cli.ExitConflict, "add --require "+cli.ShellQuote(labels)+" to keep that, or --require none",
			"%s requires %s, and this call would replace its whole policy", subject, labels)
	case old.GetReplicas() == 5 && !given("replicas"):
		return cli.Failf(cli.ExitConflict, "add --replicas 5 to keep them, or --replicas 3",
			"%s asks for 5 replicas, and this call would replace its whole policy", subject)
	case old.GetExclusive() && !given("exclusive"):
		return cli.Failf(cli.ExitConflict, "add --exclusive to keep that, or --exclusive=false",
			"%s has an exclusive pool, and this call would replace its whole policy", subject)
	}
	return nil
}

// ParseRequired reads the values of --require.
func ParseRequired(values []string) (map[string]string, error) {
	if slices.Equal(values, []string{"none"}) {
		values = nil
	}
	return cli.ParseLabels("require", values)
}

// awaitPlacement returns a tenant's placement once it is confirmed.
func awaitPlacement(
	ctx context.Context, a *cli.App, admin *client.Admin, name string, waitMax time.Duration,
) (p *vipkvpb.TenantPlacement, err error) {
	const continues = "the policy is saved, and the cluster continues by itself"
	err = a.AwaitProgress(ctx, waitMax, continues, func() (cli.Progress, error) {
		if p, err = admin.ConfirmTenantPlacement(ctx, name); err != nil {
			return cli.Progress{}, err
		}
		if len(p.Missing) > 0 {
			return cli.Progress{}, cli.Failf(cli.ExitConflict, "the policy stays, and takes effect when you add such nodes; "+
				"vipkv node list shows their labels", "tenant %s %s", name, strings.Join(p.Missing, "; it "))
		}
		now := cli.Progress{Done: p.Confirmed, Part: uint64(p.RangesPlaced), Whole: uint64(p.Ranges), Detail: p.Note,
			Text: fmt.Sprintf("%d of %s placed", p.RangesPlaced, cli.RangeCount(p.Ranges))}
		if len(p.Unreached) > 0 {
			now.Text += "; no answer from " + cli.NodeList(p.Unreached) + ", which may have a copy: start or remove it"
		} else if len(p.Deleting) > 0 {
			now.Text += "; deleting the old copies on " + cli.NodeList(p.Deleting)
		}
		return now, nil
	})
	return p, err
}

func printPlacement(a *cli.App, name string, p *vipkvpb.TenantPlacement) error {
	if a.JSON {
		return a.PrintJSON(cli.Object{"tenant": name, "policy": PolicyJSON(p.Policy), "ranges": p.Ranges,
			"ranges_placed": p.RangesPlaced, "nodes": append([]uint64{}, p.Nodes...), "note": p.Note,
			"missing": append([]string{}, p.Missing...), "shared_pool": p.SharedPool, "confirmed": p.Confirmed,
			"depends_on": append([]string{}, p.DependsOn...)})
	}
	rows := [][]string{{"tenant", name}, {"policy", PolicyText(p.Policy)},
		{"ranges", fmt.Sprintf("%d of %d placed, on %s", p.RangesPlaced, p.Ranges, cli.NodeList(p.Nodes))}}
	for _, text := range p.Missing {
		rows = append(rows, []string{"missing", text})
	}
	if p.Note != "" {
		rows = append(rows, []string{"note", p.Note})
	}
	if p.SharedPool {
		rows = append(rows, []string{"note", "this pool also holds other tenants, because its label is as old as the " +
			"cluster or its upgrade; a pool with a new name is reserved"})
	}
	if p.Confirmed {
		rows = append(rows, []string{"copies", "none on nodes that the policy excludes"})
	}
	for _, text := range p.DependsOn {
		rows = append(rows, []string{"depends on", text})
	}
	return a.Table(rows)
}

func PolicyJSON(p *vipkvpb.PlacementPolicy) any {
	if p == nil {
		return nil
	}
	require, leaders := map[string]string{}, map[string]string{}
	maps.Copy(require, p.Require)
	maps.Copy(leaders, p.Leaders)
	return cli.Object{"replicas": p.Replicas, "require": require, "leaders": leaders, "exclusive": p.Exclusive}
}

func PolicyText(p *vipkvpb.PlacementPolicy) string {
	if p == nil {
		return "none: 3 replicas outside the pools"
	}
	text := fmt.Sprintf("%d replicas outside the pools", p.Replicas)
	if len(p.Require) > 0 {
		text = fmt.Sprintf("%d replicas on nodes with %s", p.Replicas, schedule.Labels(p.Require))
	}
	if len(p.Leaders) > 0 {
		text += fmt.Sprintf(", leaders on nodes with %s", schedule.Labels(p.Leaders))
	}
	if p.Exclusive {
		text += ", exclusive"
	}
	return text
}

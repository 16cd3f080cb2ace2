package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/tenants"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const rangeMoveHelp = `Moves a range's replica from one store to another, and returns when that is done. The
tenant's policy must allow the target. Balancing leaves the range alone for 10 minutes. To move
only the leadership, use vipkv range transfer.

  vipkv range show 2
  vipkv range move 2 s1 s4`

func newRangeShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show RANGE", Short: "Show a range with its policy, its replicas and its running change", Args: cli.ArgsBetween(1, 1),
		RunE: onRange(a, func(c *cobra.Command, admin *client.Admin, id uint64, _ []string) error {
			r, err := admin.GetRange(c.Context(), id)
			if err != nil {
				return err
			}
			operators, err := admin.ListOperators(c.Context(), id)
			if err != nil {
				return err
			}
			names, policy, err := policyOfRange(c.Context(), admin, r)
			if err != nil {
				return err
			}
			o := rangeJSON(r)
			o["policy"], o["operator"] = tenants.PolicyJSON(policy), nil
			rows := [][]string{{"range", cli.U64(r.Id)}, {"start", formatBound(r.Start, "first", names)},
				{"end", formatBound(r.End, "last", names)}, {"size", cli.Size(r.Bytes)},
				{"epoch", fmt.Sprintf("v%d.c%d", r.EpochVersion, r.EpochConf)}, {"policy", tenants.PolicyText(policy)},
				{"leader", fmt.Sprintf("%s, term %d, applied %d", leaderName(r.LeaderStore), r.Term, r.Applied)}}
			for _, x := range r.Replicas {
				text := fmt.Sprintf("s%d, %s, log up to %d", x.StoreId, proto.Word(x.Role), x.Match)
				if !x.Live && r.LeaderStore != 0 {
					text += ", not live"
				}
				rows = append(rows, []string{"replica", text})
			}
			for _, op := range operators {
				o["operator"] = operatorJSON(op)
				rows = append(rows, []string{"operator", op.Kind + ": " + stepText(op)}, []string{"reason", op.Reason})
			}
			if len(operators) == 0 && r.Note != "" {
				rows = append(rows, []string{"note", r.Note})
			}
			return a.ResultTable(o, rows)
		}),
	}
}

// policyOfRange returns the tenants' names and, if the range lies within one tenant, that tenant's policy.
func policyOfRange(
	ctx context.Context, admin *client.Admin, r *vipkvpb.RangeInfo,
) (names map[proto.TenantID]string, policy *vipkvpb.PlacementPolicy, err error) {
	tenants, err := admin.ListTenants(ctx)
	names = map[proto.TenantID]string{}
	for _, t := range tenants {
		names[proto.TenantID(t.Id)] = t.Name
	}
	t := keys.TenantOf(r.Start)
	if _, end := keys.TenantSpan(t); names[t] == "" || len(r.End) == 0 || string(r.End) > string(end) {
		return names, nil, err
	}
	p, err := admin.TenantPlacement(ctx, names[t])
	return names, p.GetPolicy(), err
}

func newRangeMove(a *cli.App) *cobra.Command {
	var noWait bool
	c := &cobra.Command{
		Use: "move RANGE FROM TO", Short: "Move a range's replica to another store", Long: rangeMoveHelp, Args: cli.ArgsBetween(3, 3),
		RunE: onRange(a, func(c *cobra.Command, admin *client.Admin, id uint64, args []string) (err error) {
			var stores [2]uint64
			for i, arg := range args {
				if stores[i], err = strconv.ParseUint(strings.TrimPrefix(arg, "s"), 10, 64); err != nil {
					return cli.Usagef("write a store id as 1 or s1", "%q is not a store id", arg)
				}
			}
			from, to := stores[0], stores[1]
			if err := admin.MoveReplica(c.Context(), id, from, to); err != nil {
				return err
			}
			o := cli.Object{"range": id, "from_store": from, "to_store": to, "done": !noWait}
			if noWait {
				return a.Result(o, "range %d is moving from s%d to s%d\n", id, from, to)
			}
			hint := fmt.Sprintf("the move continues; vipkv operator cancel %d ends it", id)
			if err := a.AwaitProgress(c.Context(), 0, hint, func() (cli.Progress, error) {
				return moveProgress(c.Context(), admin, id, from, to)
			}); err != nil {
				return err
			}
			return a.Result(o, "range %d has moved from s%d to s%d\n", id, from, to)
		}),
	}
	c.Flags().BoolVar(&noWait, "no-wait", false, "return when the move has begun")
	return c
}

// moveProgress reads the operator before the range, so that a move that ends between the two counts as done.
func moveProgress(ctx context.Context, admin *client.Admin, id, from, to uint64) (cli.Progress, error) {
	operators, err := admin.ListOperators(ctx, id)
	if err != nil {
		return cli.Progress{}, err
	}
	r, err := admin.GetRange(ctx, id)
	if err != nil {
		return cli.Progress{}, err
	}
	role := func(store uint64) vipkvpb.ReplicaRole {
		if i := slices.IndexFunc(r.Replicas, func(x *vipkvpb.ReplicaInfo) bool { return x.StoreId == store }); i >= 0 {
			return r.Replicas[i].Role
		}
		return vipkvpb.ReplicaRole_REPLICA_ROLE_UNSPECIFIED
	}
	const none, voter = vipkvpb.ReplicaRole_REPLICA_ROLE_UNSPECIFIED, vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER
	switch {
	case role(to) == voter && role(from) == none:
		return cli.Progress{Done: true}, nil
	case len(operators) > 0:
		return cli.Progress{Text: stepText(operators[0])}, nil
	case role(from) != voter && role(to) != none:
		return cli.Progress{Text: fmt.Sprintf("removing the replica on store %d", from)}, nil
	}
	return cli.Progress{}, cli.Failf(cli.ExitConflict, "run the command again",
		"the move of range %d has ended early: it was cancelled, the range was split, or the placement driver has moved", id)
}

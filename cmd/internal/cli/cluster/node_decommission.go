package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const nodeDecommissionHelp = `Moves all replicas off a node, and returns when it holds nothing. Each replica is copied
before it is removed. If the replicas have no other place, the command changes nothing and exits
with 4. Ctrl-C ends only the waiting: run the command again to go on watching, or with --cancel.

  vipkv node decommission 4
  (stop the node)
  vipkv node remove 4`

const nodeDeadHelp = `Says that a node that is down will not come back. Its replicas are replaced now, and not only
after the setting lost-after. If the node does come back, it is used again. To make sure that it
cannot, run vipkv node remove once its replicas are replaced.

  vipkv node dead 3
  vipkv node decommission 3     waits until they are
  vipkv node remove 3`

// onNode returns a RunE function for a command whose one argument is a node's id.
func onNode(a *cli.App, run func(ctx context.Context, admin *client.Admin, id uint64) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		id, err := cli.NodeArgument(args[0])
		if err != nil {
			return err
		}
		return a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			return run(c.Context(), cl.Admin(), id)
		})(c, args)
	}
}

func newNodeDecommission(a *cli.App) *cobra.Command {
	var cancel, noWait bool
	var waitMax time.Duration
	c := &cobra.Command{
		Use: "decommission NODE", Short: "Move all replicas off a node, so that it can leave",
		Long: nodeDecommissionHelp, Args: cli.ArgsBetween(1, 1),
		RunE: onNode(a, func(ctx context.Context, admin *client.Admin, id uint64) error {
			if cancel {
				if err := admin.CancelDecommission(ctx, id); err != nil {
					return err
				}
				return a.Result(cli.Object{"node": id, "decommissioning": false}, "node %d takes replicas again\n", id)
			}
			d, err := admin.DecommissionNode(ctx, id)
			if err == nil && !noWait {
				d, err = awaitDecommission(ctx, a, admin, id, d.Replicas, waitMax)
			}
			if err != nil {
				return err
			}
			o := cli.Object{"node": id, "decommissioning": true, "done": d.Done, "replicas": d.Replicas, "bytes": d.Bytes}
			if !d.Done {
				return a.Result(o, "node %d is being emptied: %s\n", id, leftText(d))
			}
			return a.Result(o, "node %d holds nothing: stop it, then run vipkv node remove %[1]d\n", id)
		}),
	}
	c.Flags().BoolVar(&cancel, "cancel", false, "end the decommission: the node takes replicas again")
	c.Flags().BoolVar(&noWait, "no-wait", false, "return when the decommission has begun")
	c.Flags().DurationVar(&waitMax, "wait-max", 0, "give up waiting after this time (default: never)")
	return c
}

func leftText(d *vipkvpb.Decommission) string {
	return fmt.Sprintf("replicas of %s left, %s", cli.RangeCount(d.Replicas), cli.Size(d.Bytes))
}

// awaitDecommission returns when a node that had so many replicas holds nothing.
func awaitDecommission(
	ctx context.Context, a *cli.App, admin *client.Admin, id uint64, replicas uint32, waitMax time.Duration,
) (d *vipkvpb.Decommission, err error) {
	hint := fmt.Sprintf("the decommission continues; vipkv node decommission %d --cancel ends it", id)
	err = a.AwaitProgress(ctx, waitMax, hint, func() (cli.Progress, error) {
		if d, err = admin.Decommission(ctx, id); err != nil {
			return cli.Progress{}, err
		}
		if !d.Active {
			return cli.Progress{}, cli.Failf(cli.ExitConflict, "", "the decommission of node %d was cancelled", id)
		}
		replicas = max(replicas, d.Replicas)
		now := cli.Progress{Done: d.Done, Part: uint64(replicas - d.Replicas), Whole: uint64(replicas),
			Text: "replicas of " + cli.RangeCount(d.Replicas) + " left", Detail: strings.TrimSuffix(cli.Size(d.Bytes)+"; "+d.Note, "; ")}
		if d.Missing != "" {
			now.Text, now.Detail = now.Text+"; "+d.Missing, ""
		}
		return now, nil
	})
	return d, err
}

func newNodeDead(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "dead NODE", Short: "Replace the replicas of a node that is down, without waiting",
		Long: nodeDeadHelp, Args: cli.ArgsBetween(1, 1),
		RunE: onNode(a, func(ctx context.Context, admin *client.Admin, id uint64) error {
			if err := admin.MarkNodeDead(ctx, id); err != nil {
				return err
			}
			d, err := admin.Decommission(ctx, id)
			if err != nil {
				return fmt.Errorf("node %d counts as lost, but its replicas were not counted: %w", id, err)
			}
			text := leftText(d) + "; " + cmp.Or(d.Missing, "other nodes take them")
			if d.Replicas == 0 {
				text = "it holds nothing"
			}
			return a.Result(cli.Object{"node": id, "state": "lost", "replicas": d.Replicas, "missing": d.Missing},
				"node %d counts as lost: %s\n", id, text)
		}),
	}
}

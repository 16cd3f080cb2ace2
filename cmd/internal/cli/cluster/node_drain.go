package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const nodeDrainHelp = `Prepares a node to be stopped. The leadership of its ranges moves to
other nodes. The node gets no leadership and no new replicas until you run vipkv node undrain.
The command returns when the node can be stopped safely, that is, when it leads no range and
each of its ranges has a quorum without it.

If a node is down for longer than the setting lost-after (default 1m), its replicas are replaced
on other nodes. For longer maintenance, give the expected time with --down-for.

  vipkv node drain 3 --down-for 2h
  (stop the node, work on its machine, start the node)
  vipkv node undrain 3`

const (
	// drainPoll is the interval at which the progress of a drain is read.
	drainPoll = 500 * time.Millisecond
	// stoppedAfter is how long a node must have sent no heartbeat to count as stopped. After a shorter time, its
	// heartbeats may just be late.
	stoppedAfter = 5 * time.Second
)

func newNodeDrain(a *cli.App) *cobra.Command {
	var downFor, wait time.Duration
	c := &cobra.Command{
		Use: "drain NODE", Short: "Prepare a node to be stopped",
		Long: nodeDrainHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := cli.NodeArgument(args[0])
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Admin().DrainNode(c.Context(), id, downFor); err != nil {
				return err
			}
			return awaitDrain(c.Context(), a, cl.Admin(), id, time.Now().Add(wait))
		},
	}
	c.Flags().DurationVar(&downFor, "down-for", 0,
		"how long the node may stay down before its replicas are replaced, at most 168h")
	c.Flags().DurationVar(&wait, "wait", time.Minute,
		"maximum time to wait until the node can be stopped")
	return c
}

func newNodeUndrain(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "undrain NODE", Short: "Use a drained node again",
		Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := cli.NodeArgument(args[0])
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Admin().UndrainNode(c.Context(), id); err != nil {
				return err
			}
			return a.Result(cli.Object{"node": id, "drained": false},
				"node %d leads ranges and takes replicas again\n", id)
		},
	}
}

// awaitDrain prints the progress of a drain until the node can be stopped.
func awaitDrain(
	ctx context.Context, a *cli.App, admin *client.Admin, id uint64, deadline time.Time,
) error {
	shown := ""
	for {
		nodes, err := admin.ListNodes(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(nodes, func(n *vipkvpb.Node) bool { return n.Id == id })
		if i < 0 {
			return cli.Failf(cli.ExitConflict, "", "node %d is no longer a member of the cluster", id)
		}
		text, done := drainProgress(nodes[i])
		if done && a.JSON {
			state := proto.Word(nodes[i].State)
			return a.PrintJSON(cli.Object{"node": id, "drained": true, "state": state,
				"down_for_ms": nodes[i].DownForMs})
		}
		if text != shown && !a.JSON {
			if err := a.Printf("node %d %s\n", id, text); err != nil {
				return err
			}
			shown = text
		}
		if done {
			return nil
		}
		if time.Now().After(deadline) {
			return cli.Failf(cli.ExitUnavailable,
				"vipkv range list shows the reason for each range; the drain continues",
				"node %d cannot be stopped yet: it %s", id, text)
		}
		select {
		case <-time.After(drainPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// drainProgress describes the progress of a node's drain, in words that follow "node N". done is true if the node can
// be stopped.
func drainProgress(n *vipkvpb.Node) (text string, done bool) {
	sinceHeartbeat := time.Duration(n.LastHeartbeatMsAgo) * time.Millisecond
	down := n.State == vipkvpb.NodeState_NODE_STATE_UNREACHABLE ||
		n.State == vipkvpb.NodeState_NODE_STATE_LOST
	switch {
	case down && sinceHeartbeat > stoppedAfter:
		return "is " + proto.Word(n.State) + " and drained", true
	case n.State != vipkvpb.NodeState_NODE_STATE_LIVE:
		return "has not reported to the placement driver yet", false
	case n.Leaders > 0:
		return "leads " + cli.RangeCount(n.Leaders), false
	case n.Needed > 0:
		return fmt.Sprintf("leads no ranges, but is needed for the quorum of %s",
			cli.RangeCount(n.Needed)), false
	}
	return "leads no ranges and can be stopped", true
}

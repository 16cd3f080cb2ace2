package cluster

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

const nodeRemoveHelp = `Removes a dead node from the cluster. This cannot be undone. If the node
starts again, the other nodes refuse it. Its id is never reused.

The node must be stopped, and its replicas must have been replaced on other nodes. That happens
automatically when the node has been down for longer than the setting lost-after (default 1m)
and at least three other nodes are live. If the node cannot be removed yet, the command prints
the reason. To move the replicas off a running node first, use vipkv node decommission.

  vipkv node list
  vipkv node remove 3`

func newNodeRemove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "remove NODE", Short: "Remove a dead node from the cluster",
		Long: nodeRemoveHelp, Args: cli.ArgsBetween(1, 1),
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
			address, err := cl.Admin().RemoveNode(c.Context(), id)
			if err != nil {
				return err
			}
			return printRemoved(a, id, address)
		},
	}
}

func printRemoved(a *cli.App, id uint64, address string) error {
	return a.Result(cli.Object{"removed": id, "peer_address": address},
		"node %d (%s) has been removed from the cluster\n"+
			"to use its machine again, empty its data directory and its identity directory, "+
			"and let it join as a new node\n", id, address)
}

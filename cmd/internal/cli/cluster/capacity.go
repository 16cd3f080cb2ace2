package cluster

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const capacityHelp = `Show for each pool how many nodes it has, and how many it needs. (shared) is the nodes
without a pool. NEEDED is the greatest of four numbers:

  FOR LOAD      so that the nodes use 60 % of their capacity (the setting load-capacity)
  FOR DATA      so that their files take 70 % of the space that they have
  FOR REPLICAS  so that each replica of a range has a node of its own
  FOR RESERVED  so that they carry the RESERVED request units a second with one of them lost

While a node's load is unknown, NEEDED is not below NODES. Every node has the same numbers as
the metrics vipkv_pool_*, for an autoscaler.`

func newCapacity(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "capacity", Short: "Show how many nodes each pool needs", Long: capacityHelp,
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, pools, err := openUpgraded(c.Context(), a, (*client.Admin).Capacity)
			if err != nil {
				return err
			}
			defer cl.Close()
			out := []cli.Object{}
			rows := [][]string{{"POOL", "NODES", "NEEDED", "FOR LOAD", "FOR DATA", "FOR REPLICAS", "FOR RESERVED", "LOAD", "RESERVED", "DATA", "ADVICE"}}
			for _, p := range pools {
				out = append(out, cli.Object{"pool": p.Pool, "nodes": p.Nodes, "nodes_needed": p.NodesNeeded,
					"nodes_for_load": p.NodesForLoad, "nodes_for_data": p.NodesForData,
					"nodes_for_replicas": p.NodesForReplicas, "complete": p.Complete, "load": p.Load,
					"node_capacity": p.NodeCapacity, "data_bytes": p.DataBytes, "node_space_bytes": p.NodeSpaceBytes,
					"reserved_units_per_second": p.ReservedUnitsPerSecond, "nodes_for_reservations": p.NodesForReservations,
					"reservation_shortages": append([]string{}, p.ReservationShortages...)})
				rows = append(rows, []string{poolLabel(p.Pool), fmt.Sprint(p.Nodes), fmt.Sprint(p.NodesNeeded),
					fmt.Sprint(p.NodesForLoad), fmt.Sprint(p.NodesForData), fmt.Sprint(p.NodesForReplicas),
					fmt.Sprint(p.NodesForReservations), perSecond(p.Load), cli.U64(p.ReservedUnitsPerSecond), cli.Size(p.DataBytes), capacityAdvice(p)})
			}
			return a.ResultTable(cli.Object{"pools": out}, rows)
		},
	}
}

func capacityAdvice(p *vipkvpb.PoolCapacity) string {
	switch {
	case p.NodesNeeded > p.Nodes:
		return fmt.Sprintf("add %d", p.NodesNeeded-p.Nodes)
	case !p.Complete:
		return "not all nodes have reported their load"
	case p.NodesNeeded < p.Nodes:
		return fmt.Sprintf("%d can leave: vipkv node decommission ID", p.Nodes-p.NodesNeeded)
	}
	return ""
}

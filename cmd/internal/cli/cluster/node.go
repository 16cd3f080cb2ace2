package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newNode(a *cli.App) *cobra.Command {
	return cli.NewGroup("node", "List, join, drain and remove nodes",
		newNodeJoin(a), newJoinToken(a), newNodeDrain(a), newNodeUndrain(a), newNodeRemove(a),
		newNodeDecommission(a), newNodeDead(a),
		newNodeProfile(a), newNodeOKToStop(a), newNodeProbe(a),
		&cobra.Command{
			Use: "list", Short: "List all nodes", Args: cli.ArgsBetween(0, 0),
			RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
				nodes, err := cl.Admin().ListNodes(c.Context())
				if err != nil {
					return err
				}
				return a.ResultTable(cli.Object{"nodes": NodesJSON(nodes)}, withScrubs(NodeRows(nodes), nodes))
			}),
		})
}

func NodesJSON(nodes []*vipkvpb.Node) []cli.Object {
	out := make([]cli.Object, len(nodes))
	for i, n := range nodes {
		locality := n.Locality
		if locality == nil {
			locality = map[string]string{}
		}
		pins := map[string]string{}
		maps.Copy(pins, n.Pins)
		out[i] = cli.Object{
			"newest_version": max(n.NewestVersion, 1), "pins": pins,
			"id": n.Id, "client_address": n.ClientAddress, "peer_address": n.PeerAddress,
			"http_address": n.HttpAddress, "locality": locality, "state": proto.Word(n.State),
			"last_heartbeat_ms_ago": n.LastHeartbeatMsAgo, "replicas": n.Replicas, "leaders": n.Leaders,
			"version": n.Version, "clock_offset_ms": n.ClockOffsetMs, "drained": n.Drained,
			"down_for_ms": n.DownForMs, "needed": n.Needed, "decommissioning": n.Decommissioning,
		}.WithWork("scrub", n.Scrub)
		if n.Overload != nil {
			out[i]["overload"] = overloadJSON(n.Overload)
		}
	}
	return out
}

func overloadJSON(o *vipkvpb.Overload) cli.Object {
	tenants := []cli.Object{}
	for _, t := range o.Tenants {
		tenants = append(tenants, cli.Object{"tenant_id": t.TenantId, "tenant": t.Tenant,
			"served_per_second": t.ServedPerSecond, "shed_per_second": t.ShedPerSecond})
	}
	return cli.Object{"served_per_second": o.ServedPerSecond, "shed_per_second": o.ShedPerSecond, "calls_limit": o.CallsLimit,
		"age_ms": o.AgeMs, "tenants": tenants}
}

func NodeRows(nodes []*vipkvpb.Node) [][]string {
	rows := [][]string{{"NODE", "STATE", "CLIENTS", "PEERS", "METRICS", "REPLICAS", "LEADERS",
		"HEARTBEAT", "CLOCK", "LOCALITY"}}
	for _, n := range nodes {
		var locality []string
		for _, k := range slices.Sorted(maps.Keys(n.Locality)) {
			locality = append(locality, k+"="+n.Locality[k])
		}
		ago := (time.Duration(n.LastHeartbeatMsAgo) * time.Millisecond).Round(100 * time.Millisecond)
		state := proto.Word(n.State)
		if n.Decommissioning && n.Replicas == 0 {
			state += ", decommissioned"
		} else if n.Decommissioning {
			state += ", decommissioning"
		}
		if n.Drained {
			state += ", drained"
		}
		rows = append(rows, []string{
			cli.U64(n.Id), state, n.ClientAddress, n.PeerAddress, n.HttpAddress, strconv.Itoa(int(n.Replicas)),
			strconv.Itoa(int(n.Leaders)), fmt.Sprintf("%v ago", ago),
			fmt.Sprintf("%+.1fs", float64(n.ClockOffsetMs)/1000), strings.Join(locality, ","),
		})
	}
	return rows
}

// withScrubs adds a column to NodeRows while a scrub lasts long enough to have an estimate.
func withScrubs(rows [][]string, nodes []*vipkvpb.Node) [][]string {
	if !slices.ContainsFunc(nodes, func(n *vipkvpb.Node) bool { return n.Scrub.GetLeftMs() > 0 }) {
		return rows
	}
	rows[0] = append(rows[0], "SCRUB")
	for i, n := range nodes {
		text := "-"
		if n.Scrub != nil {
			text = cli.WorkText(n.Scrub)
		}
		rows[i+1] = append(rows[i+1], text)
	}
	return rows
}

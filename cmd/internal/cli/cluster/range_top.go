package cluster

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const rangeTopHelp = `Show the busiest ranges, and the load of each node. All numbers are per second, and as old
as the setting load-interval (10 s).

LOAD counts small puts: a get is a fifth of one, and large values and batches are more. A node
has the load of the ranges that it leads, and a third of the writes of those that it follows.

Ranges split and move by their load. NOTE says when a split cannot help: one key or one stream
is the load, or the keys are written in their order. Then only the application can spread it.`

// topMax is the most ranges that the cluster lists.
const topMax = 1000

func newRangeTop(a *cli.App) *cobra.Command {
	var limit int
	c := &cobra.Command{
		Use: "top", Short: "Show the busiest ranges, hot keys and the load of each node", Long: rangeTopHelp,
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 1 || limit > topMax {
				return cli.Usagef("the default is 20", "--limit must be from 1 to %d", topMax)
			}
			cl, top, err := openUpgraded(c.Context(), a,
				func(admin *client.Admin, ctx context.Context) (*vipkvpb.TopRangesResponse, error) {
					return admin.TopRanges(ctx, uint32(limit))
				})
			if err != nil {
				return err
			}
			defer cl.Close()
			names := map[proto.TenantID]string{}
			tenants, _ := cl.Admin().ListTenants(c.Context()) // without the names, the output shows the tenants' ids
			for _, t := range tenants {
				names[proto.TenantID(t.Id)] = t.Name
			}
			if a.JSON {
				return a.PrintJSON(topJSON(top, names))
			}
			return printTop(a, top, names)
		},
	}
	c.Flags().IntVar(&limit, "limit", 20, "maximum number of ranges")
	return c
}

func topJSON(top *vipkvpb.TopRangesResponse, names map[proto.TenantID]string) cli.Object {
	ranges, nodes := []cli.Object{}, []cli.Object{}
	for _, r := range top.Ranges {
		l := r.Load
		o := cli.Object{"id": l.RangeId, "leader_store": r.LeaderStore, "load": l.ReadLoad + l.WriteLoad,
			"reads": l.Reads, "writes": l.Writes, "read_bytes": l.ReadBytes, "written_bytes": l.WrittenBytes,
			"shape": proto.Word(l.Shape), "hot_spot": nil}
		if h := l.HotSpot; h != nil {
			o["hot_spot"] = cli.Object{"tenant_id": h.TenantId, "tenant": names[proto.TenantID(h.TenantId)],
				"stream": h.Stream, "share": h.Share}.Bytes("name", h.Name)
		}
		ranges = append(ranges, o.Bytes("start", r.Start).Bytes("end", r.End))
	}
	for _, n := range top.Nodes {
		nodes = append(nodes, cli.Object{"id": n.NodeId, "pool": n.Pool, "load": n.Load, "capacity": n.Capacity})
	}
	return cli.Object{"ranges": ranges, "nodes": nodes}
}

func printTop(a *cli.App, top *vipkvpb.TopRangesResponse, names map[proto.TenantID]string) error {
	rows := [][]string{{"RANGE", "START", "LEADER", "LOAD", "READS", "WRITES", "READ", "WRITTEN", "NOTE"}}
	for _, r := range top.Ranges {
		l := r.Load
		rows = append(rows, []string{cli.U64(l.RangeId), formatBound(r.Start, "first", names), leaderName(r.LeaderStore),
			perSecond(l.ReadLoad + l.WriteLoad), perSecond(l.Reads), perSecond(l.Writes),
			cli.Size(uint64(l.ReadBytes)), cli.Size(uint64(l.WrittenBytes)), loadNote(l, names)})
	}
	if len(top.Ranges) == 0 {
		rows = [][]string{{"No range is busy."}}
	}
	if err := a.Table(append(rows, []string{""})); err != nil {
		return err
	}
	rows = [][]string{{"NODE", "POOL", "LOAD", "OF CAPACITY"}}
	for _, n := range top.Nodes {
		used := "not reported yet"
		if n.Capacity > 0 {
			used = fmt.Sprintf("%.0f %%", 100*n.Load/n.Capacity)
		}
		rows = append(rows, []string{cli.U64(n.NodeId), poolLabel(n.Pool), perSecond(n.Load), used})
	}
	return a.Table(rows)
}

// loadNote names a range's hot spot, and says if a split would not divide its load.
func loadNote(l *vipkvpb.RangeLoad, names map[proto.TenantID]string) string {
	h := l.HotSpot
	switch {
	case l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL:
		return "the keys are used in their order: a split cannot help"
	case l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_JOINED:
		return "transactions join distant keys: a split would slow them"
	case h == nil:
		return ""
	}
	kind, tenant := "key", names[proto.TenantID(h.TenantId)]
	if h.Stream {
		kind = "stream"
	}
	if tenant == "" {
		tenant = fmt.Sprintf("tenant %d", h.TenantId)
	}
	note := fmt.Sprintf("%s %s of %s is %.0f %% of the load", kind, cli.Quote(h.Name), tenant, 100*h.Share)
	if l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_SINGLE {
		note += ": a split cannot help"
	}
	return note
}

func perSecond(f float64) string { return strconv.FormatFloat(f, 'f', 0, 64) }

// poolLabel names a pool in a table.
func poolLabel(pool string) string {
	if pool == "" {
		return "(shared)"
	}
	return cli.Quote([]byte(pool))
}

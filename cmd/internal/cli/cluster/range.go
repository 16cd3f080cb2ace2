package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const rangeListHelp = `List the ranges in key order. The columns:

  START, END  the tenant's name, followed by a key or a stream. START belongs to the range, END
              to the next one.
  EPOCH       v increases with each split or merge, and c with each change of the replicas.
  LEADER      the store that leads the range; s2 is the store of node 2.
  REPLICAS    the stores that hold the range. A replica that is not an ordinary voter is shown
              in parentheses, with its role. An exclamation mark follows one that is not live.
  APPLIED     the index of the last applied log entry.
  NOTE        the change that is in progress, or the reason why a needed change is not made.`

func newRange(a *cli.App) *cobra.Command {
	var limit int
	list := &cobra.Command{
		Use: "list", Short: "List ranges in key order", Long: rangeListHelp,
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 0 {
				return cli.Usagef("0 means all", "--limit is negative")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			var all []*vipkvpb.RangeInfo
			var after []byte
			for {
				pageSize := 1000
				if limit > 0 {
					pageSize = min(pageSize, limit-len(all))
				}
				ranges, next, err := cl.Admin().ListRanges(c.Context(), after, pageSize)
				if err != nil {
					return err
				}
				all = append(all, ranges...)
				if len(next) == 0 || len(ranges) == 0 || len(all) == limit {
					if len(next) > 0 && !c.Flags().Changed("limit") {
						defer a.NoteMore("ranges")
					}
					break
				}
				after = next
			}
			names := map[proto.TenantID]string{}
			if !a.JSON {
				// Ignore the error: without the names, the output shows the tenants' ids.
				tenants, _ := cl.Admin().ListTenants(c.Context())
				for _, t := range tenants {
					names[proto.TenantID(t.Id)] = t.Name
				}
			}
			return printRanges(a, all, names)
		},
	}
	list.Flags().IntVar(&limit, "limit", 1000, "maximum number of ranges; 0: no limit")
	return cli.NewGroup("range", "Show and change ranges",
		list, newRangeTop(a), newRangeTransfer(a), newRangeSplit(a), newRangeVerify(a), newRangeShow(a), newRangeMove(a),
		newRangeMerge(a))
}

// printRanges prints ranges. Tenants that are missing from the names map are shown by id.
func printRanges(a *cli.App, ranges []*vipkvpb.RangeInfo, names map[proto.TenantID]string) error {
	if a.JSON {
		out := make([]cli.Object, len(ranges))
		for i, r := range ranges {
			out[i] = rangeJSON(r)
		}
		return a.PrintJSON(cli.Object{"ranges": out})
	}
	rows := [][]string{{"RANGE", "START", "END", "EPOCH", "LEADER", "REPLICAS", "APPLIED", "SIZE", "NOTE"}}
	for _, r := range ranges {
		rows = append(rows, []string{
			cli.U64(r.Id), formatBound(r.Start, "first", names), formatBound(r.End, "last", names),
			fmt.Sprintf("v%d.c%d", r.EpochVersion, r.EpochConf), leaderName(r.LeaderStore), replicaList(r),
			cli.U64(r.Applied), cli.Size(r.Bytes), r.Note,
		})
	}
	return a.Table(rows)
}

func rangeJSON(r *vipkvpb.RangeInfo) cli.Object {
	replicas := make([]cli.Object, len(r.Replicas))
	for i, x := range r.Replicas {
		replicas[i] = cli.Object{
			"store_id": x.StoreId, "replica_id": x.ReplicaId, "role": proto.Word(x.Role), "match": x.Match, "live": x.Live,
		}
	}
	return cli.Object{
		"id": r.Id, "epoch_version": r.EpochVersion, "epoch_conf": r.EpochConf, "replicas": replicas,
		"leader_store": r.LeaderStore, "term": r.Term, "applied": r.Applied, "bytes": r.Bytes, "note": r.Note,
	}.Bytes("start", r.Start).Bytes("end", r.End)
}

// formatBound formats the start or end key of a range as the tenant's name, followed by the tenant's key or stream. An
// empty key means that the range is unbounded on that side. The result is then unboundedLabel in parentheses.
func formatBound(key []byte, unboundedLabel string, names map[proto.TenantID]string) string {
	if len(key) == 0 {
		return "(" + unboundedLabel + ")"
	}
	isTenantStart := len(key) == len(keys.TenantPrefix(0)) // the key is only a tenant's prefix
	if isTenantStart {
		// ParseReplicated needs a space byte after the prefix.
		key = append(bytes.Clone(key), byte(keys.SpacePlain))
	}
	id, space, rest, err := keys.ParseReplicated(key)
	if err != nil {
		return cli.Quote(key)
	}
	tenant := names[id]
	if tenant == "" {
		tenant = fmt.Sprintf("tenant %d", id)
	}
	switch {
	case isTenantStart:
		return tenant
	case space == keys.SpaceInternal:
		return tenant + " inboxes " + cli.Quote(rest)
	case space == keys.SpaceStreams:
		name, _, _ := bytes.Cut(rest, []byte{0}) // binary data follows the stream's name
		return tenant + " stream " + cli.Quote(name)
	}
	return tenant + " " + cli.Quote(rest)
}

func leaderName(store uint64) string {
	if store == 0 {
		return "none known"
	}
	return fmt.Sprintf("s%d", store)
}

// replicaList lists the stores of the replicas. Non-voters are in parentheses, and replicas that are not live are
// followed by an exclamation mark. Only the leader knows which are live, so without one all get a question mark.
func replicaList(info *vipkvpb.RangeInfo) string {
	sorted := slices.SortedFunc(slices.Values(info.Replicas), func(a, b *vipkvpb.ReplicaInfo) int {
		return int(a.StoreId) - int(b.StoreId)
	})
	var out []string
	for _, r := range sorted {
		s := fmt.Sprintf("s%d", r.StoreId)
		if r.Role != vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER {
			s = "(" + s + " " + proto.Word(r.Role) + ")"
		}
		if info.LeaderStore == 0 {
			s += "?"
		} else if !r.Live {
			s += "!"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

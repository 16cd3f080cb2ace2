package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const rangeVerifyHelp = `Compares the replicas of the given ranges, or of all. The cluster also does
so by itself, once in each verify-interval (default: a day).

A replica that differs from a majority stops serving at once, is replaced, and raises an alarm
in vipkv status. If no majority agrees, there is only the alarm. The alarm ends when a later
comparison finds the replicas equal.

The command lists the ranges that are not known to be equal, and then ends with exit code 12.

  vipkv range verify
  vipkv range verify 12 17`

func newRangeVerify(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "verify [RANGE...]", Short: "Compare the replicas of ranges, and replace one that differs",
		Long: rangeVerifyHelp, Args: cli.ArgsBetween(0, -1),
		RunE: func(c *cobra.Command, args []string) error {
			var ids []uint64
			for _, arg := range args {
				id, err := strconv.ParseUint(arg, 10, 64)
				if err != nil {
					return cli.Usagef("vipkv range list shows the ids", "%q is not a range id", arg)
				}
				ids = append(ids, id)
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			results, err := verifyRanges(c.Context(), a, cl.Admin(), ids)
			a.ShowProgress("")
			if err != nil && len(results) > 0 && !a.JSON {
				_ = printVerified(a, results) // err says that the list is not complete
			}
			if err != nil {
				return err
			}
			return printVerified(a, results)
		},
	}
}

// verifyRanges compares the ranges with these ids, or all ranges if there are none.
func verifyRanges(ctx context.Context, a *cli.App, admin *client.Admin, ids []uint64) (results []*vipkvpb.Verification, _ error) {
	starts := map[uint64][]byte{}
	for after, more := []byte(nil), true; more; more = len(after) > 0 {
		page, next, err := admin.ListRanges(ctx, after, 1000)
		if err != nil {
			return nil, err
		}
		for _, r := range page {
			starts[r.Id] = r.Start
		}
		after = next
	}
	queue, total := [][]byte{nil}, len(starts)
	if len(ids) > 0 {
		queue, total = nil, len(ids)
	}
	for _, id := range ids {
		start, ok := starts[id]
		if !ok {
			return nil, cli.Failf(cli.ExitNotFound, "vipkv range list shows the ids", "there is no range %d", id)
		}
		queue = append(queue, start)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		done := min(len(results), total)
		a.ShowProgress(fmt.Sprintf("%s%d of %d ranges", cli.ProgressBar(uint64(done), uint64(total)), done, total))
		result, err := admin.VerifyRange(ctx, queue[0])
		if err != nil {
			return results, err
		}
		results = append(results, result)
		if len(ids) == 0 && len(result.End) > 0 { // follows the splits since the list was read
			queue = append(queue, result.End)
		}
	}
	return results, nil
}

func printVerified(a *cli.App, results []*vipkvpb.Verification) (err error) {
	rows := [][]string{{"RANGE", "RESULT", "STORE", "DIGEST", "NOTE"}}
	ranges, unequal, read := []cli.Object{}, 0, uint64(0)
	for _, v := range results {
		equal := v.Result == vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL
		if !equal {
			unequal++
		}
		var replicas []cli.Object
		for _, r := range v.Replicas {
			read += r.Bytes
			replicas = append(replicas, cli.Object{"store_id": r.StoreId, "replica_id": r.ReplicaId, "voter": r.Voter,
				"digest": fmt.Sprintf("%x", r.Digest), "bytes": r.Bytes, "diverged": r.Diverged, "error": r.Error})
			note := r.Error
			if r.Diverged && note == "" {
				note = "quarantined; it will be replaced"
			}
			if !equal {
				rows = append(rows, []string{cli.U64(v.RangeId), proto.Word(v.Result), leaderName(r.StoreId),
					fmt.Sprintf("%.4x", r.Digest), note})
			}
		}
		ranges = append(ranges, cli.Object{"id": v.RangeId, "index": v.Index, "result": proto.Word(v.Result), "replicas": replicas})
	}
	if unequal > 0 && !a.JSON {
		if err := a.Table(rows); err != nil {
			return err
		}
	}
	summary := "%d of %d ranges have equal replicas; %s were read\n"
	if !slices.ContainsFunc(results, func(v *vipkvpb.Verification) bool { return len(v.Replicas) > 1 }) {
		summary += "each has only one replica, so there was nothing to compare it with\n"
	}
	err = a.Result(cli.Object{"equal": unequal == 0, "ranges": ranges}, summary, len(results)-unequal, len(results), cli.Size(read))
	if err == nil && unequal > 0 {
		err = cli.Failf(cli.ExitProblems, "vipkv events --kind alarm shows what follows; then verify these ranges again",
			"ranges whose replicas are not known to be equal: %d", unequal)
	}
	return err
}

package cluster

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

const rangeMergeHelp = `Merges a range with the one after it, whatever their load, and also after a manual split.
The placement driver first moves both to the same nodes. Requests for the second range's keys
wait for about a second.

The ranges stay apart if together they are larger than split-bytes, or if one of their tenants
has a barrier or a placement that the other keys do not have.

  vipkv range list
  vipkv range merge 7`

// mergePoll is the interval at which the request for a merge is repeated.
const mergePoll = time.Second

func newRangeMerge(a *cli.App) *cobra.Command {
	var limit time.Duration
	c := &cobra.Command{
		Use: "merge RANGE", Short: "Merge a range with the one after it",
		Long: rangeMergeHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return cli.Usagef("vipkv range list shows the ids", "%q is not a range id", args[0])
			}
			if limit <= 0 {
				return cli.Usagef("give a duration such as 5m", "--wait must be positive")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			return awaitMerge(c.Context(), a, cl.Admin(), id, limit)
		},
	}
	c.Flags().DurationVar(&limit, "wait", 5*time.Minute, "maximum time to wait for the merge")
	return c
}

// awaitMerge asks for a merge until it is done, and prints what it waits for.
func awaitMerge(ctx context.Context, a *cli.App, admin *client.Admin, id uint64, limit time.Duration) error {
	right, shown := uint64(0), ""
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		resp, err := admin.MergeRange(ctx, id, right)
		if err != nil {
			return err
		}
		if right = resp.RightRangeId; resp.Merged {
			return a.Result(cli.Object{"range": id, "merged_range": right},
				"range %d has merged into range %d\n", right, id)
		}
		if resp.Note != "" && resp.Note != shown {
			if shown = resp.Note; !a.JSON {
				a.Note(shown)
			}
		}
		if err := (wait.Real{}).Sleep(ctx, mergePoll); err != nil {
			return err
		}
	}
	return cli.Failf(cli.ExitUnavailable, "an attempt that has begun ends by itself; vipkv range list shows the result",
		"range %d has not merged within %v: %s", id, limit, cmp.Or(shown, "the placement driver has not begun"))
}

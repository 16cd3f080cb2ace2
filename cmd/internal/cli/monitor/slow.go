package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const slowHelp = `Shows the tenants' calls that took 200 ms or longer, newest first, with the phases that took
the most time. "client" is the time of earlier attempts and waits in the SDK. A key is shown as a hash,
which is the same for all its calls. It needs the admin or a viewer's credential.

  vipkv slow
  vipkv slow --tenant acme --since 10m
  vipkv slow --node 2 --at-least 1s --json

To see the phases of a call of your own, add --trace to its command.`

func newSlow(a *cli.App) *cobra.Command {
	req := &vipkvpb.ListSlowCallsRequest{}
	var tenant string
	var limit int
	var since time.Time
	var atLeast time.Duration
	c := &cobra.Command{
		Use: "slow", Short: "Show the last slow calls, and where their time went", Long: slowHelp,
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 1 || limit > 1000 {
				return cli.Usagef("50 is the default", "--limit must be between 1 and 1000")
			}
			if atLeast < 0 {
				return cli.Usagef("0 means no bound", "--at-least is negative")
			}
			req.Limit, req.AtLeastUs = uint32(limit), uint64(atLeast.Microseconds())
			if !since.IsZero() {
				req.SinceMs = since.UnixMilli()
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if tenant != "" {
				t, err := cl.Admin().GetTenant(c.Context(), tenant)
				if err != nil {
					return err
				}
				req.TenantId = t.Id
			}
			resp, err := cl.Admin().SlowCalls(c.Context(), req)
			if status.Code(err) == codes.Unimplemented {
				return errors.New("the node runs an older build, which keeps no slow calls; upgrade it, or give another with --endpoints")
			}
			if err != nil {
				return err
			}
			return printSlow(a, resp)
		},
	}
	c.Flags().IntVar(&limit, "limit", 50, "how many calls to show, at most 1000")
	c.Flags().StringVar(&tenant, "tenant", "", "only calls of this tenant")
	c.Flags().Uint64Var(&req.NodeId, "node", 0, "only calls to this node")
	c.Flags().Var(cli.SinceFlag(&since), "since", "only calls since this time, such as 2026-12-27T09:00Z or -10m")
	c.Flags().DurationVar(&atLeast, "at-least", 0, "only calls that took at least this long")
	return c
}

func printSlow(a *cli.App, resp *vipkvpb.ListSlowCallsResponse) error {
	calls, silent := []cli.Object{}, noteMissingCalls(a, resp.Silent)
	rows := [][]string{{"TIME", "NODE", "TENANT ID", "OPERATION", "CODE", "TOOK", "RANGE", "KEY HASH", "MOSTLY"}}
	for _, call := range resp.Calls {
		calls = append(calls, cli.TimedCallJSON(call))
		rangeID := "-"
		if call.RangeId != 0 {
			rangeID = cli.U64(call.RangeId)
		}
		rows = append(rows, []string{callTime(call),
			cli.U64(call.NodeId), cli.U64(uint64(call.TenantId)), call.Operation, call.Code, cli.MicrosText(call.ClientUs + call.TotalUs), rangeID,
			cmp.Or(call.KeyHash, "-"), longestPhases(call)})
	}
	if len(calls) == 0 && !a.JSON {
		a.Note(fmt.Sprintf("no call of %d ms or longer matches", resp.ThresholdUs/1000))
		return nil
	}
	return a.ResultTable(cli.Object{"calls": calls, "silent": silent, "threshold_us": resp.ThresholdUs}, rows)
}

// longestPhases names the phases that took at least a tenth of the call's time, the longest first.
func longestPhases(call *vipkvpb.TimedCall) string {
	var texts []string
	longestFirst := func(a, b *vipkvpb.CallPhase) int { return cmp.Compare(b.Us, a.Us) }
	phases := append([]*vipkvpb.CallPhase{{Name: "client", Us: call.ClientUs}}, call.Phases...)
	for _, p := range slices.SortedStableFunc(slices.Values(phases), longestFirst) {
		if p.Us >= (call.ClientUs+call.TotalUs)/10 {
			texts = append(texts, p.Name+" "+cli.MicrosText(p.Us))
		}
	}
	return cmp.Or(strings.Join(texts, ", "), "not timed")
}

package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const callShowHelp = `Shows what the nodes have logged of a call, the oldest attempt first. ID is the call id of an
error, or the id of an OpenTelemetry trace. Operators find all calls, and a tenant finds its own.

  vipkv call show 9f3c2a7be1d04c55

Nodes log failed and slow calls for a week, within a budget for each tenant. Of the attempts
that end with the same code on one node, only the first and the first slow one are logged.`

const callListHelp = `Lists the failed and slow calls that the nodes have logged, newest first. Operators see all
calls, and a tenant sees its own.

  vipkv call list --failed --since 10m
  vipkv call list --tenant acme --since 2026-12-27T14:00Z --until 2026-12-27T14:05Z --json`

func newCall(a *cli.App) *cobra.Command {
	return cli.NewGroup("call", "Find failed and slow calls", newCallShow(a), newCallList(a))
}

func newCallShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show ID", Short: "Look up a call by the id of its error, or of its trace", Long: callShowHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			id := strings.ToLower(args[0])
			if callinfo.ParseID(id) == 0 && !callinfo.IsTraceID(id) {
				return cli.Usagef("a call's id has 16 hexadecimal digits, and a trace's has 32", "%.40q is not an id", args[0])
			}
			resp, err := listCalls(c.Context(), a, "", &vipkvpb.ListCallsRequest{Id: id})
			switch {
			case err != nil:
				return err
			case len(resp.Calls) > 0:
				slices.Reverse(resp.Calls)
				return printCalls(a, resp)
			case len(resp.Silent) > 0:
				return cli.Failf(cli.ExitUnavailable, "try again when all nodes answer",
					"%s was not found, but the calls of node %d are missing: %s", id, resp.Silent[0].NodeId, resp.Silent[0].Reason)
			}
			return cli.Failf(cli.ExitNotFound, "it may have reached no node, or exceeded the tenant's budget; "+
				"vipkv call list --since TIME shows the calls around it", "no node has logged %s", id)
		},
	}
}

func newCallList(a *cli.App) *cobra.Command {
	req := &vipkvpb.ListCallsRequest{}
	var tenant string
	var limit int
	var since, until time.Time
	c := &cobra.Command{
		Use: "list", Short: "List the last failed and slow calls", Long: callListHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 1 || limit > 1000 {
				return cli.Usagef("50 is the default", "--limit must be between 1 and 1000")
			}
			req.Limit = uint32(limit)
			if !since.IsZero() {
				req.SinceMs = since.UnixMilli()
			}
			if !until.IsZero() {
				if !until.After(since) {
					return cli.Usagef("", "--until must be after --since")
				}
				req.BeforeMs = until.UnixMilli()
			}
			resp, err := listCalls(c.Context(), a, tenant, req)
			if err != nil {
				return err
			}
			return printCalls(a, resp)
		},
	}
	c.Flags().IntVar(&limit, "limit", 50, "how many calls to show, at most 1000, or 100 for a tenant")
	c.Flags().StringVar(&tenant, "tenant", "", "for operators: only calls of this tenant")
	c.Flags().BoolVar(&req.Failed, "failed", false, "only calls that failed")
	c.Flags().Var(cli.SinceFlag(&since), "since", "only calls since this time, such as 2026-12-27T09:00Z or -10m")
	c.Flags().Var(cli.SinceFlag(&until), "until", "only calls before this time")
	return c
}

func listCalls(ctx context.Context, a *cli.App, tenant string, req *vipkvpb.ListCallsRequest) (*vipkvpb.ListCallsResponse, error) {
	cl, err := a.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	if tenant != "" {
		t, err := cl.Admin().GetTenant(ctx, tenant)
		if err != nil {
			return nil, err
		}
		req.TenantId = t.Id
	}
	return cl.Calls(ctx, req)
}

func printCalls(a *cli.App, resp *vipkvpb.ListCallsResponse) error {
	calls, silent := []cli.Object{}, noteMissingCalls(a, resp.Silent)
	rows := [][]string{{"TIME", "CALL ID", "ATTEMPT", "NODE", "TENANT ID", "OPERATION", "CODE", "TOOK", "WHY"}}
	var skipped uint64
	for _, call := range resp.Calls {
		calls, skipped = append(calls, cli.TimedCallJSON(call)), skipped+call.Skipped
		why := call.Reason
		if call.Slow {
			why = strings.TrimPrefix(why+"; "+longestPhases(call), "; ")
		}
		rows = append(rows, []string{callTime(call), call.CallId, cli.U64(uint64(call.Retries) + 1), cli.U64(call.NodeId),
			cli.U64(uint64(call.TenantId)), call.Operation, call.Code, cli.MicrosText(call.ClientUs + call.TotalUs), cmp.Or(why, "-")})
	}
	if len(calls) == 0 && !a.JSON {
		a.Note("no logged call matches")
		return nil
	}
	if skipped > 0 && !a.JSON {
		a.Note(fmt.Sprintf("similar attempts that exceeded the log's budget: %d", skipped))
	}
	return a.ResultTable(cli.Object{"calls": calls, "silent": silent}, rows)
}

func callTime(call *vipkvpb.TimedCall) string {
	return time.UnixMilli(call.TimeMs).UTC().Format("2006-01-02T15:04:05.000Z")
}

// noteMissingCalls warns of the nodes that did not answer, and returns them for JSON.
func noteMissingCalls(a *cli.App, nodes []*vipkvpb.SilentNode) []cli.Object {
	silent := []cli.Object{}
	for _, n := range nodes {
		silent = append(silent, cli.Object{"node": n.NodeId, "reason": n.Reason})
		if !a.JSON {
			a.Note(fmt.Sprintf("the calls of node %d are missing: %s", n.NodeId, n.Reason))
		}
	}
	return silent
}

package monitor

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/event"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const eventsHelp = `Shows what has moved in the cluster, when and why, oldest first. It needs the admin or a
viewer's credential. With --json, each event is a line of its own.

  vipkv events
  vipkv events --follow
  vipkv events --kind alarm,node --since 24h
  vipkv events --severity warning
  vipkv events --tenant acme
  vipkv events --range 12 --limit 0

The kinds are alarm, backup, cluster, merge, node, operator, setting, split, tenant and upgrade.`

func newEvents(a *cli.App) *cobra.Command {
	req := &vipkvpb.ListEventsRequest{}
	var follow bool
	var limit int
	var since time.Time
	c := &cobra.Command{
		Use: "events", Short: "Show what has moved in the cluster, when and why", Long: eventsHelp,
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 0 {
				return cli.Usagef("0 means no limit", "--limit is negative")
			}
			if !since.IsZero() {
				req.SinceMs = since.UnixMilli()
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			events, last, err := cl.Admin().LatestEvents(c.Context(), req, limit)
			if err != nil {
				return err
			}
			for _, e := range events {
				if err := printEvent(a, e); err != nil {
					return err
				}
			}
			if follow {
				req.AfterSeq = last
				return followEvents(c.Context(), a, cl.Admin(), req)
			}
			if len(events) == 0 && !a.JSON {
				a.Note("no event matches")
			}
			return nil
		},
	}
	c.Flags().BoolVar(&follow, "follow", false, "keep printing new events until interrupted")
	c.Flags().IntVar(&limit, "limit", 100, "how many of the newest events to show; 0: all")
	c.Flags().Var(cli.SinceFlag(&since), "since", "only events since this time, such as 2026-12-27T09:00Z or -24h")
	c.Flags().StringSliceVar(&req.Kinds, "kind", nil, "only events of these kinds")
	c.Flags().StringVar(&req.Severity, "severity", "", "only events of this severity or a higher one: info, warning or error")
	c.Flags().StringVar(&req.Tenant, "tenant", "", "only events about this tenant")
	c.Flags().Uint64Var(&req.RangeId, "range", 0, "only events about this range")
	c.Flags().Uint64Var(&req.NodeId, "node", 0, "only events about this node")
	return c
}

// followEvents prints events until ctx ends. It outlasts an unavailable cluster.
func followEvents(ctx context.Context, a *cli.App, admin *client.Admin, req *vipkvpb.ListEventsRequest) error {
	for {
		err := admin.FollowEvents(ctx, req, func(e *vipkvpb.ClusterEvent) error {
			req.AfterSeq = e.Seq
			return printEvent(a, e)
		})
		if code, _ := cli.Explain(err); ctx.Err() == nil && code != cli.ExitUnavailable {
			return err
		}
		if (wait.Real{}).Sleep(ctx, time.Second) != nil {
			return nil
		}
		a.Note("the cluster does not answer; trying again")
	}
}

func printEvent(a *cli.App, e *vipkvpb.ClusterEvent) error {
	about := "cluster"
	if e.RangeId != 0 {
		about = "range " + cli.U64(e.RangeId)
	} else if e.NodeId != 0 {
		about = "node " + cli.U64(e.NodeId)
	}
	text := e.Text
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		text = cli.Quote([]byte(text))
	}
	if e.Severity != "" && e.Severity != string(event.Info) {
		text += " [" + e.Severity + "]"
	}
	return a.Result(cli.Object{"seq": e.Seq, "time_ms": e.TimeMs, "kind": e.Kind, "range": e.RangeId, "node": e.NodeId,
		"text": e.Text, "reporter": e.Reporter, "severity": e.Severity, "tenant": e.Tenant},
		"%s  %-8s  %-10s  %s\n", time.UnixMilli(e.TimeMs).UTC().Format("2006-01-02T15:04:05.000Z"), e.Kind, about, text)
}

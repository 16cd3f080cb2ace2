package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const correctClockHelp = `Sets the cluster's time to the median of the nodes' clocks. First correct the clocks that
vipkv status reports as wrong. Without this command, the time approaches the median by 0.1 s each
second. If it moves forward, all keys that were due to expire before the new time expire at once.

Versions never go back. If the time is ahead, the command sets back only the calendar, by which
tokens, credentials and records expire. The times of new versions stay ahead until the clocks have
caught up.

A backup or an export of such a cluster lies in the future of any other. --advance-to lets this
cluster accept it: the time jumps forward, and the calendar stays. That cannot be undone, and
affects the expiring keys and the history of all tenants, so prefer a new cluster.`

func newCorrectClock(a *cli.App) *cobra.Command {
	var to string
	var yes bool
	c := &cobra.Command{
		Use: "correct-clock", Short: "Correct the cluster's time by the nodes' clocks",
		Long: correctClockHelp, Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) (err error) {
			var r *vipkvpb.CorrectClockResponse
			if c.Flags().Changed("advance-to") {
				r, err = advanceClock(c.Context(), a, cl.Admin(), to, yes)
			} else {
				r, err = cl.Admin().CorrectClock(c.Context())
			}
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(cli.Object{"from_ms": r.FromMs, "to_ms": r.ToMs, "ahead_ms": r.AheadMs, "drift_ms": r.DriftMs,
					"calendar_ms": cmp.Or(r.CalendarMs, r.ToMs)})
			}
			return printCorrection(a, r)
		}),
	}
	c.Flags().StringVar(&to, "advance-to", "", "set the time forward to this `time`, which a refused restore names")
	c.Flags().BoolVar(&yes, "yes", false, "with --advance-to: do not ask for confirmation")
	return c
}

func advanceClock(ctx context.Context, a *cli.App, admin *client.Admin, text string, yes bool) (*vipkvpb.CorrectClockResponse, error) {
	to, err := input.ParseTime(cli.Unquoted(text))
	if err != nil {
		return nil, cli.Usagef("", "--advance-to: %w", err)
	}
	if !yes && !a.Confirm(ctx, "All tenants lose their history, and the keys that expire before "+input.FormatTime(to)+". Advance the time?") {
		return nil, cli.Usagef("answer yes, or give --yes", "the time was not changed")
	}
	return admin.AdvanceClock(ctx, to)
}

func printCorrection(a *cli.App, r *vipkvpb.CorrectClockResponse) error {
	const layout = "2006-01-02 15:04:05.000 UTC"
	at := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(layout) }
	span := func(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
	switch {
	case r.CalendarMs != 0 && r.CalendarMs < r.ToMs:
		return a.Printf("the calendar is at %s; tokens, credentials and retention follow it\n"+
			"the times of new versions and records are %v ahead, and lose 0.1 s of that each second\n",
			at(r.CalendarMs), span(r.ToMs-r.CalendarMs).Round(time.Second))
	case r.ToMs > r.FromMs:
		return a.Printf("the cluster's time went from %s to %s, %v forward\n",
			at(r.FromMs), at(r.ToMs), span(r.ToMs-r.FromMs))
	case r.AheadMs == 0:
		return a.Printf("the cluster's time is right: %s\n", at(r.FromMs))
	}
	return a.Printf("the cluster's time, %s, is %v ahead of the nodes' clocks and cannot go back\n"+
		"it runs slower until they have caught up, in %v\n",
		at(r.FromMs), span(r.AheadMs), span(r.DriftMs))
}

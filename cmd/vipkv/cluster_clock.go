package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newCorrectClock(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "correct-clock", Short: "Set the cluster's time forward to the nodes' clocks",
		Long: "Sets the cluster's time forward to the median of the nodes' clocks. First correct the\n" +
			"clocks that vipkv status reports as wrong. Without this command, the cluster's time\n" +
			"approaches the median by 0.1 s each second.\n\n" +
			"The time never goes back. If it is ahead of the clocks, the command changes nothing and\n" +
			"prints how long the clocks need to catch up. If the time moves forward, all keys that\n" +
			"were due to expire before the new time expire at once.",
		Args: argsBetween(0, 0),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			r, err := cl.Admin().CorrectClock(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(object{
					"from_ms": r.FromMs, "to_ms": r.ToMs, "ahead_ms": r.AheadMs, "drift_ms": r.DriftMs,
				})
			}
			return a.printCorrection(r)
		}),
	}
}

func (a *app) printCorrection(r *vipkvpb.CorrectClockResponse) error {
	const layout = "2006-01-02 15:04:05.000 UTC"
	at := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(layout) }
	span := func(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
	switch {
	case r.ToMs > r.FromMs:
		return a.printf("the cluster's time went from %s to %s, %v forward\n",
			at(r.FromMs), at(r.ToMs), span(r.ToMs-r.FromMs))
	case r.AheadMs == 0:
		return a.printf("the cluster's time is right: %s\n", at(r.FromMs))
	}
	return a.printf("the cluster's time, %s, is %v ahead of the nodes' clocks and cannot go back\n"+
		"it runs slower until they have caught up, in %v\n",
		at(r.FromMs), span(r.AheadMs), span(r.DriftMs))
}

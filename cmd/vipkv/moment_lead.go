package main

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// After wrong clocks, a cluster's timestamps stay ahead. A time from the user's own clock then selects older data than was meant.

// checkLead refuses a time at which the backups have a lead, and names the versions that it can mean.
func (f *restoreFlags) checkLead(catalog *archive.Catalog) error {
	if !f.at.converted {
		return nil
	}
	at := time.UnixMilli(proto.Timestamp(f.at.timestamp).Physical())
	lead := catalog.LeadAt(f.options.Cluster, at)
	if lead.By == 0 {
		return nil
	}
	unshifted := "if vipkv has shown that time, or if the destination's clock is wrong"
	if !lead.Certain {
		unshifted = "if the clocks went wrong only later, " + unshifted
	}
	hint := fmt.Sprintf("give --at %d for the data at or shortly before that time on a correct clock; give --at %d %s",
		uint64(proto.MakeTimestamp(at.Add(lead.By).UnixMilli(), 0)), f.at.timestamp, unshifted)
	return failf(exitConflict, hint, "--at %s is ambiguous: by the backup %s, the time of cluster %s was %v ahead of the destination's clock",
		timeText(at.UnixMilli()), lead.Run.ID(), lead.Run.Cluster, lead.By.Round(time.Second))
}

// noteLead warns if a live tenant is read at a time while the cluster is ahead. That is no error, because this machine's
// clock may be the wrong one.
func (a *app) noteLead(ctx context.Context, admin *client.Admin, at readTime) {
	if !at.converted {
		return
	}
	if jobs, err := admin.ListBackups(ctx); err == nil { // the answer has the cluster's time
		if lead := time.Until(time.UnixMilli(jobs.NowMs)); lead >= time.Minute {
			a.note(fmt.Sprintf("warning: --at goes by the cluster's time, which is %v ahead of this machine's clock, "+
				"so the data may be that much older than you mean", lead.Round(time.Second)))
		}
	}
}

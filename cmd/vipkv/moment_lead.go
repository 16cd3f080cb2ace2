package main

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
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

// noteLead warns if a live tenant is read at a time while its timestamps are ahead. That is no error, because this machine's
// clock may be the wrong one.
func (a *app) noteLead(ctx context.Context, admin *client.Admin, name string, at readTime) {
	if !at.converted {
		return
	}
	jobs, _ := admin.ListBackups(ctx) // the answer has the cluster's time; after an error, the read reports the cause
	whose, nowMs := "cluster's", jobs.GetNowMs()
	if t, err := admin.GetTenant(ctx, name); err == nil && t.PairRole == vipkvpb.PairRole_PAIR_ROLE_STANDBY {
		if st, err := admin.StandbyStatus(ctx, name); err == nil && len(st.Tenants) == 1 {
			whose, nowMs = "primary's", proto.Timestamp(st.Tenants[0].Position).Physical()
		}
	}
	a.warnOfLead(whose, nowMs)
}

// noteOwnLead is noteLead for a tenant's own read.
func (a *app) noteOwnLead(ctx context.Context, cl *client.Client, at readTime) {
	if !at.converted {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a follower can answer the read while there are no timestamps
	defer cancel()
	if now, err := cl.Begin(ctx); err == nil {
		a.warnOfLead("cluster's", proto.Timestamp(now).Physical())
	}
}

func (a *app) warnOfLead(whose string, nowMs int64) {
	if lead := time.Until(time.UnixMilli(nowMs)); lead >= time.Minute {
		a.note(fmt.Sprintf("warning: --at goes by the %s time, which is %v ahead of this machine's clock, "+
			"so the data may be that much older than you mean", whose, lead.Round(time.Second)))
	}
}

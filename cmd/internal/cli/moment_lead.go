package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// NoteLead warns if a live tenant is read at a time while its timestamps are ahead. That is no error, because this machine's
// clock may be the wrong one.
func (a *App) NoteLead(ctx context.Context, admin *client.Admin, name string, at ReadTime) {
	if !at.Converted {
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

// NoteOwnLead is NoteLead for a tenant's own read.
func (a *App) NoteOwnLead(ctx context.Context, cl *client.Client, at ReadTime) {
	if !at.Converted {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a follower can answer the read while there are no timestamps
	defer cancel()
	if now, err := cl.Begin(ctx); err == nil {
		a.warnOfLead("cluster's", proto.Timestamp(now).Physical())
	}
}

func (a *App) warnOfLead(whose string, nowMs int64) {
	if lead := time.Until(time.UnixMilli(nowMs)); lead >= time.Minute {
		a.Note(fmt.Sprintf("warning: --at goes by the %s time, which is %v ahead of this machine's clock, "+
			"so the data may be that much older than you mean", whose, lead.Round(time.Second)))
	}
}

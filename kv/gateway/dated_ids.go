package gateway

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Applications date client ids by the calendar, but ranges remember and judge them by the cluster's time. This file adds the lead
// to such dates.
//
// A jump of the time makes streams forget their ids early, so the date of an id from before the jump stays as it is. Between jumps
// the lead only shrinks, so a stream remembers an id for longer than its date is accepted.

// dater is a service whose requests have dated client ids.
type dater interface {
	hasLead() bool
	addLead(ctx context.Context, request any)
}

func (c *Conversations) hasLead() bool { return c.Gateway.hasLead() }

func (c *Conversations) addLead(ctx context.Context, request any) { c.Gateway.addLead(ctx, request) }

func (g *Gateway) hasLead() bool {
	if g.cfg.Lead == nil {
		return false
	}
	_, jumpMs := g.cfg.Lead(proto.SystemTenant)
	return jumpMs != 0
}

// addLead converts the dates of a request's client ids to the cluster's time. Call it only if hasLead is true.
func (g *Gateway) addLead(ctx context.Context, request any) {
	p := Principal(ctx)
	leadMs, jumpMs := g.cfg.Lead(p.Tenant())
	// The data of a restored, promoted or recovered tenant may be from a cluster without this lead.
	arrivedMs := max(proto.Timestamp(p.HistoryFrom()).Physical(), p.Branch().BeganMs) - leadMs
	eachDate(request, func(ms *int64) {
		if jumpMs != 0 && *ms > max(jumpMs, arrivedMs)+reqid.AheadMillis {
			*ms += leadMs
		}
	})
}

// eachDate calls visit with each client_id_ms of a request.
func eachDate(request any, visit func(ms *int64)) {
	switch r := request.(type) {
	case *vipkvpb.SendRequest:
		visit(&r.ClientIdMs)
	case *vipkvpb.SetMembersRequest:
		if record := r.GetRecord(); record != nil {
			visit(&record.ClientIdMs)
		}
	case *vipkvpb.SetMembersIfRequest:
		eachDate(r.Change, visit)
	case *vipkvpb.AppendRequest:
		eachDateOf(visit, r)
	case *vipkvpb.AppendRememberedRequest:
		eachDateOf(visit, r.Append)
	case *vipkvpb.ImportRequest:
		eachDateOf(visit, r.Append)
	case *vipkvpb.BatchAppendRequest:
		eachDateOf(visit, r.Appends...)
	case *vipkvpb.CommitRequest:
		eachDateOf(visit, r.Appends...)
		for _, send := range r.Sends {
			eachDate(send, visit)
		}
		for _, change := range r.MemberChanges {
			eachDate(change, visit)
		}
	}
}

func eachDateOf(visit func(ms *int64), appends ...*vipkvpb.AppendRequest) {
	for _, a := range appends {
		for _, record := range a.GetRecords() {
			if record != nil {
				visit(&record.ClientIdMs)
			}
		}
	}
}

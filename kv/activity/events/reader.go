package events

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	pageDefault = 100
	pageMax     = 1000
	// clockSlackMs is how much older than ListEventsRequest.SinceMs an append may be and still have a matching event.
	clockSlackMs = 60_000
)

// Reader reads the events of all nodes.
type Reader struct{ Stream Stream }

// List returns one page of events. It examines at most 1,000 of them.
func (r Reader) List(ctx context.Context, req *vipkvpb.ListEventsRequest) (*vipkvpb.ListEventsResponse, error) {
	if req.Limit > pageMax {
		return nil, rpcerr.Invalid("limit", fmt.Sprintf("is %d, and may be at most %d", req.Limit, pageMax))
	}
	for _, kind := range req.Kinds {
		if !slices.Contains(event.Kinds(), event.Kind(kind)) {
			return nil, rpcerr.Invalid("kinds", fmt.Sprintf("%.40q is not one of %v", kind, event.Kinds()))
		}
	}
	if req.Severity != "" && rank(req.Severity) < 0 {
		return nil, rpcerr.Invalid("severity", fmt.Sprintf("%.40q is not one of %v", req.Severity, event.Severities()))
	}
	page, err := r.Stream.Read(ctx, &vipkvpb.ReadRequest{Stream: []byte(streamName),
		AfterSeq: req.AfterSeq, BeforeSeq: req.BeforeSeq, Reverse: req.Reverse, Limit: pageMax})
	if err != nil {
		return nil, err
	}
	out := &vipkvpb.ListEventsResponse{More: page.More, LastSeq: page.Head.GetLastSeq()}
	for _, record := range page.Records {
		if len(out.Events) == int(cmp.Or(req.Limit, pageDefault)) {
			out.More = true
			break
		}
		if req.Reverse && proto.Timestamp(record.Version).Physical()+clockSlackMs < req.SinceMs {
			out.More = false // all earlier events were stored before this one
			break
		}
		if record.State == vipkvpb.RecordState_RECORD_REDACTED { // a recovery has put it in the place of a lost event
			out.Position = record.Seq
			continue
		}
		e := &vipkvpb.ClusterEvent{}
		if err := gproto.Unmarshal(record.Body, e); err != nil {
			return nil, fmt.Errorf("decode event %d: %w", record.Seq, err)
		}
		e.Seq, out.Position = record.Seq, record.Seq
		if e.Severity = string(SeverityOf(e)); matches(req, e) {
			out.Events = append(out.Events, e)
		}
	}
	return out, nil
}

func matches(req *vipkvpb.ListEventsRequest, e *vipkvpb.ClusterEvent) bool {
	return (len(req.Kinds) == 0 || slices.Contains(req.Kinds, e.Kind)) && e.TimeMs >= req.SinceMs &&
		(req.RangeId == 0 || req.RangeId == e.RangeId) && (req.NodeId == 0 || req.NodeId == e.NodeId) &&
		(req.Tenant == "" || req.Tenant == e.Tenant) && rank(e.Severity) >= rank(req.Severity)
}

// SeverityOf returns an event's severity, also if it was stored without one.
func SeverityOf(e *vipkvpb.ClusterEvent) event.Severity {
	if e.Severity == "" && e.Kind == string(event.Alarm) {
		return event.Error
	}
	return cmp.Or(event.Severity(e.Severity), event.Info)
}

// rank orders severities. It is -1 for a text that is none.
func rank(severity string) int { return slices.Index(event.Severities(), event.Severity(severity)) }

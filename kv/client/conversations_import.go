package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Time returns the time by which Seek, ReadOptions.Since and retention go: OriginalTime if the record has one, and otherwise
// AppendTime. It is the time to show with a message.
func (r Record) Time() time.Time {
	if r.OriginalTime.IsZero() {
		return r.AppendTime
	}
	return r.OriginalTime
}

// Import is Append for history from another system: it also stores each record's Sender, OriginalTime, Labels and Quiet,
// which may be unset. A sender need not be a member, and no read cursor moves. A ClientID identifies a record among those of its
// sender. A reply's root may be an earlier record of the same call. o.Remember must be 0.
//
// Times never fall within a stream, so the records must be ordered by time. The call fails with
// *rpcerr.StreamConflictError if the first one is older than the stream's newest record, or if a time lies in the future.
func (c *Client) Import(ctx context.Context, stream string, records []Record, o AppendOptions) (Appended, error) {
	if o.Remember != 0 {
		return Appended{}, rpcerr.Invalid("remember", "does not apply to an import")
	}
	req := Append{stream, records, o.ExpectLastSeq, o.ExpectEpoch}.request()
	req.RequestId = requestID(o.RequestID)
	method := vipkvpb.ConversationsClient.Import
	for i, r := range records {
		m := req.Records[i]
		if m.Labels, m.Quiet = label.Set(r.Labels), r.Quiet; m.Labels != nil || r.Quiet {
			method = vipkvpb.ConversationsClient.ImportWithLabels
		}
		if m.Sender = r.Sender; r.OriginalTime.IsZero() {
			continue
		}
		if m.TimeMs = r.OriginalTime.UnixMilli(); m.TimeMs <= 0 {
			return Appended{}, rpcerr.Invalid("records.time_ms", "must lie after the beginning of 1970")
		}
	}
	var res *vipkvpb.AppendResponse
	err := c.do(ctx, call{name: "import", key: streamRoutingKey(stream), writes: true, request: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = method(vipkvpb.NewConversationsClient(conn), ctx, &vipkvpb.ImportRequest{Append: req}, opts...)
			return err
		}})
	if err != nil {
		return Appended{}, err
	}
	c.clock.observeWrite(res)
	return appended(res), nil
}

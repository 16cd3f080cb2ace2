package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func recordOf(r *vipkvpb.Record) Record {
	record := Record{
		Seq: r.Seq, ClientID: r.ClientId, Body: r.Body, Version: r.Version, State: RecordState(r.State), Sender: r.Sender,
		AppendTime:  time.UnixMilli(proto.Timestamp(cmp.Or(r.AppendedVersion, r.Version)).Physical()),
		Annotations: annotationsOf(r), AnnotationsVersion: r.Annotations.GetVersion(), Labels: r.Labels.GetItems(), Quiet: r.Quiet,
	}
	if record.State != RecordAppended {
		record.AppendedVersion = cmp.Or(r.AppendedVersion, r.Version)
	}
	if r.TimeMs != 0 {
		record.OriginalTime = time.UnixMilli(r.TimeMs)
	}
	return record
}

// Seek returns the sequence number of the first readable record whose Time is at or after a given one, and the state of
// the stream. If there is no such record, the number is Head.LastSeq + 1.
func (c *Client) Seek(ctx context.Context, stream string, at time.Time) (uint64, Head, error) {
	return c.seek(ctx, stream, at, false)
}

// seek is Seek. With byAppend, it goes by Record.AppendTime.
func (c *Client) seek(ctx context.Context, stream string, at time.Time, byAppend bool) (uint64, Head, error) {
	req := &vipkvpb.SeekRequest{Stream: []byte(stream), TimeMs: at.Add(time.Millisecond - 1).UnixMilli(), ByAppend: byAppend}
	var res *vipkvpb.SeekResponse
	err := c.do(ctx, call{name: "seek", key: streamRoutingKey(stream),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewStreamsClient(conn).Seek(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return 0, Head{}, err
	}
	return res.Seq, head(res.Head), nil
}

// resolveTimes replaces o.Since and o.Until by bounds on the sequence numbers.
func (c *Client) resolveTimes(ctx context.Context, stream string, o *ReadOptions) error {
	since, until := o.Since, o.Until
	o.Since, o.Until = time.Time{}, time.Time{}
	endAt := func(seq uint64) { o.Before = min(cmp.Or(o.Before, seq), seq) }
	if !until.IsZero() {
		if until.Before(since) {
			return rpcerr.Invalid("until", "is before since")
		}
		seq, _, err := c.Seek(ctx, stream, until)
		if err != nil {
			return err
		}
		endAt(seq)
	}
	if since.IsZero() {
		return nil
	}
	seq, h, err := c.Seek(ctx, stream, since)
	if err != nil {
		return err
	}
	if seq > h.FloorSeq { // a bound at the floor would fail the read after a concurrent truncation
		o.After = max(o.After, seq-1)
	}
	if seq > h.LastSeq { // since may lie in the future, and so after the next append
		endAt(seq)
	}
	return nil
}

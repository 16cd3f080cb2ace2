package client

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Replace sets the body of record number r.Seq to r.Body, and returns the record's new version. If the record's current
// version is not r.Version, the call fails with *rpcerr.ConditionFailedError. If r.Seq is after the stream's last
// record, the call fails with the status code NotFound.
func (c *Client) Replace(ctx context.Context, stream string, r Record) (version uint64, err error) {
	req := &vipkvpb.ReplaceRequest{
		Stream: []byte(stream), Seq: r.Seq, Body: r.Body, IfVersion: r.Version, ExpectEpoch: c.epoch.of(stream, nil),
		RequestId: requestID(RequestID{}),
	}
	var res *vipkvpb.ReplaceResponse
	err = c.do(ctx, call{name: "replace", key: streamRoutingKey(stream), writes: true, request: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewStreamsClient(conn).Replace(ctx, req, opts...)
			return err
		}})
	return res.GetVersion(), err
}

// Redact removes a record's body for good and returns its new version. The record keeps its sequence number and client
// id. If seq is after the stream's last record, the call fails with the status code NotFound.
func (c *Client) Redact(
	ctx context.Context, stream string, seq uint64,
) (version uint64, err error) {
	req := &vipkvpb.RedactRequest{Stream: []byte(stream), Seq: seq, ExpectEpoch: c.epoch.of(stream, nil), RequestId: requestID(RequestID{})}
	var res *vipkvpb.RedactResponse
	err = c.do(ctx, call{name: "redact", key: streamRoutingKey(stream), writes: true, request: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewStreamsClient(conn).Redact(ctx, req, opts...)
			return err
		}})
	return res.GetVersion(), err
}

// Retain sets how long a stream keeps its records. The duration must be at least a minute, or 0 to keep records
// forever. A record is truncated within an hour after it has reached that age. The call fails with the status code
// NotFound if the stream does not exist. From then on, the tenant's default retention does not apply to the stream.
func (c *Client) Retain(ctx context.Context, stream string, keep time.Duration) error {
	req := &vipkvpb.RetainRequest{Stream: []byte(stream), KeepMs: ceilMs(keep),
		RequestId: requestID(RequestID{})}
	return c.do(ctx, call{name: "retain", key: streamRoutingKey(stream), writes: true, request: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			_, err := vipkvpb.NewStreamsClient(conn).Retain(ctx, req, opts...)
			return err
		}})
}

// Heads returns the states of at most 1,000 streams, in the order of the given names.
func (c *Client) Heads(ctx context.Context, streams []string) ([]Head, error) {
	if len(streams) == 0 {
		return nil, nil
	}
	req := &vipkvpb.BatchHeadRequest{Streams: make([][]byte, len(streams))}
	for i, s := range streams {
		req.Streams[i] = []byte(s)
	}
	var res *vipkvpb.BatchHeadResponse
	err := c.do(ctx, call{name: "batch head", key: streamRoutingKey(streams[0]),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewStreamsClient(conn).BatchHead(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return nil, err
	}
	out := make([]Head, len(res.Heads))
	for i, h := range res.Heads {
		out[i] = head(h)
	}
	return out, nil
}

// NamedHead is a stream and its state.
type NamedHead struct {
	Name string
	Head Head
}

// Streams returns the streams with a name prefix, in the order of their names. The iteration ends after the first
// error.
func (c *Client) Streams(ctx context.Context, prefix string) iter.Seq2[NamedHead, error] {
	return func(yield func(NamedHead, error) bool) {
		req := &vipkvpb.ListRequest{Prefix: []byte(prefix), Limit: 1000}
		for {
			res, err := c.listStreams(ctx, req)
			if err != nil {
				yield(NamedHead{}, err)
				return
			}
			for _, s := range res.Streams {
				req.After = s.Stream
				if !yield(NamedHead{string(s.Stream), head(s.Head)}, nil) {
					return
				}
			}
			if !res.More {
				return
			}
		}
	}
}

// StreamsPage returns the first streams with names from start (inclusive) to end (exclusive; empty: no bound). limit is at
// most 1,000, and 0 stands for 100. If more is true, the next page starts at the last name with a zero byte appended.
func (c *Client) StreamsPage(ctx context.Context, start, end string, limit int) (streams []NamedHead, more bool, err error) {
	res, err := c.listStreams(ctx, &vipkvpb.ListRequest{Start: []byte(start), End: []byte(end), Limit: uint32(limit)})
	if err != nil {
		return nil, false, err
	}
	for _, s := range res.Streams {
		if name := string(s.Stream); name < start || end != "" && name >= end {
			return nil, false, status.Error(codes.Unimplemented, "list streams: the node is too old to list a span of names")
		}
		streams = append(streams, NamedHead{string(s.Stream), head(s.Head)})
	}
	return streams, res.More, nil
}

// listStreams routes a List to the range in which its page starts.
func (c *Client) listStreams(ctx context.Context, req *vipkvpb.ListRequest) (res *vipkvpb.ListResponse, err error) {
	err = c.do(ctx, call{name: "list streams", key: streamRoutingKey(max(string(req.Prefix), string(req.After), string(req.Start))),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewStreamsClient(conn).List(ctx, req, opts...)
			return err
		}})
	return res, err
}

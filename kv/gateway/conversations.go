package gateway

import (
	"cmp"
	"context"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// AppendRemembered implements vipkvpb.StreamsServer.
func (g *Gateway) AppendRemembered(
	ctx context.Context, req *vipkvpb.AppendRememberedRequest,
) (*vipkvpb.AppendResponse, error) {
	if err := g.cfg.ClusterVersion.Require(version.Conversations, "remembering client ids"); err != nil {
		return nil, err
	}
	return execute[*vipkvpb.AppendResponse](ctx, g, req)
}

// AddExpiring implements vipkvpb.KVServer.
func (g *Gateway) AddExpiring(ctx context.Context, req *vipkvpb.AddExpiringRequest) (*vipkvpb.NumberResponse, error) {
	if err := g.cfg.ClusterVersion.Require(version.Conversations, "an Add with a time to live"); err != nil {
		return nil, err
	}
	return execute[*vipkvpb.NumberResponse](ctx, g, req)
}

// BatchLast implements vipkvpb.StreamsServer.
func (g *Gateway) BatchLast(ctx context.Context, req *vipkvpb.BatchLastRequest) (*vipkvpb.BatchLastResponse, error) {
	if err := g.cfg.ClusterVersion.Require(version.Conversations, "reading the newest records of many streams"); err != nil {
		return nil, err
	}
	if _, err := mvcc.Parse(mvcc.Request{Message: req}); err != nil {
		return nil, err // a batch can be invalid even if the command for each range is valid
	}
	out, places := &vipkvpb.BatchLastResponse{}, make([]int, len(req.Streams))
	for i := range places {
		places[i], out.Streams = i, append(out.Streams, &vipkvpb.LastRecord{})
	}
	bytesLeft, answered := cmp.Or(int(req.MaxBytes), mvcc.MaxPageBytes), false
	key := func(i int) []byte { return keys.StreamTail(principal(ctx).Tenant(), req.Streams[i]) }
	err := coordinator.PerRange(ctx, g.cfg.Router, places, key, func(inRange []int) error {
		if bytesLeft <= 0 {
			return nil
		}
		part := &vipkvpb.BatchLastRequest{MaxBytes: uint32(bytesLeft)}
		for _, i := range inRange {
			part.Streams = append(part.Streams, req.Streams[i])
		}
		resp, err := execute[*vipkvpb.BatchLastResponse](ctx, g, part)
		for n, last := range resp.GetStreams() { // a range answers the first streams of its part
			if bytesLeft -= mvcc.LastRecordBytes(last); bytesLeft >= 0 || !answered {
				out.Streams[inRange[n]], answered = last, true
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

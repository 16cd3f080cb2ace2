package clienttest

import (
	"context"
	"time"

	vipkv "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// AppendRemembered differs from Append only in its checks, because the fake never forgets a client id.
func (n *streamsServer) AppendRemembered(
	ctx context.Context, r *vipkvpb.AppendRememberedRequest,
) (*vipkvpb.AppendResponse, error) {
	if err := checkRemembered(r.RememberMs, r.Append.GetRecords()...); err != nil {
		return nil, err
	}
	return n.Append(ctx, r.Append)
}

func checkRemembered(rememberMs int64, records ...*vipkvpb.Record) error {
	if rememberMs < (10*time.Minute).Milliseconds() || rememberMs > (7*24*time.Hour).Milliseconds() {
		return rpcerr.Invalid("remember_ms", "must be between 10 minutes and 7 days")
	}
	for _, rec := range records {
		if rec.ClientId == "" {
			return rpcerr.Invalid("records.client_id", "must not be empty if it is to be remembered")
		}
	}
	return nil
}

func (n *streamsServer) Seek(ctx context.Context, r *vipkvpb.SeekRequest) (*vipkvpb.SeekResponse, error) {
	res := &vipkvpb.SeekResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		st := t.streams[string(r.Stream)]
		res.Head = st.head()
		res.Seq = res.Head.FloorSeq
		timeOf := timeMs
		if r.ByAppend {
			timeOf = func(rec *vipkvpb.Record) int64 { return vipkv.Timestamp(appendedAt(rec)).Physical() }
		}
		for res.Seq <= res.Head.LastSeq && timeOf(st.records[res.Seq-1]) < r.TimeMs {
			res.Seq++
		}
		return nil
	})
}

func (n *streamsServer) BatchLast(ctx context.Context, r *vipkvpb.BatchLastRequest) (*vipkvpb.BatchLastResponse, error) {
	res := &vipkvpb.BatchLastResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		for _, name := range r.Streams {
			st := t.streams[string(name)]
			last := &vipkvpb.LastRecord{Head: st.head()}
			if last.Head.FloorSeq <= last.Head.LastSeq {
				last.Record = st.records[last.Head.LastSeq-1]
			}
			res.Streams = append(res.Streams, last)
		}
		return nil
	})
}

// AddExpiring only checks the time to live, because the fake lets nothing expire.
func (n *kvServer) AddExpiring(ctx context.Context, r *vipkvpb.AddExpiringRequest) (*vipkvpb.NumberResponse, error) {
	if r.TtlMs <= 0 {
		return nil, rpcerr.Invalid("ttl_ms", "must be between 1 ms and 100 years")
	}
	return updateNumber(ctx, n, r, r.Key, func(was int64) int64 { return was + r.By })
}

func (n *adminServer) SetTenantRetention(
	ctx context.Context, r *vipkvpb.SetTenantRetentionRequest,
) (*vipkvpb.SetTenantRetentionResponse, error) {
	return &vipkvpb.SetTenantRetentionResponse{}, n.withTenant(ctx, r.Tenant, func(_ *store, t *tenant) error {
		if r.KeepMs != 0 && r.KeepMs < time.Minute.Milliseconds() {
			return rpcerr.Invalid("keep_ms", "must be between a minute and 100 years, or 0 for no limit")
		}
		t.pb.KeepMs = r.KeepMs
		return nil
	})
}

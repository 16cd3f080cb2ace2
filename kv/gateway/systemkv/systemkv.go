package systemkv

import (
	"context"
	"crypto/rand"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// KV reads and writes plain keys of the system tenant, and deletes the data of tenants, from any node. It
// implements tenant.SystemKV, tenant.Data and tenant.Records.
type KV struct {
	Router *route.Router
	NowMs  func() int64 // the cluster's time
}

// send executes a command whose caller needs the ResumeKey of the response.
func (s KV) send(
	ctx context.Context, t proto.TenantID, request gproto.Message,
) (*mvcc.Response, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: request})
	if err != nil {
		return nil, err
	}
	return s.Router.Send(ctx, cmd)
}

// Get implements tenant.SystemKV.
func (s KV) Get(
	ctx context.Context, key string,
) (value []byte, version uint64, found bool, err error) {
	g, err := coordinator.Execute[*vipkvpb.GetResponse](ctx, s.Router.Send, proto.SystemTenant, &vipkvpb.GetRequest{Key: []byte(key)})
	return g.GetValue(), g.GetVersion(), g.GetFound(), err
}

// scanPageItems is the most items that ScanSpan asks for at a time.
const scanPageItems = 1000

// Scan implements tenant.SystemKV.
func (s KV) Scan(ctx context.Context, prefix string) ([]tenant.Item, error) {
	return s.ScanSpan(ctx, tenant.PrefixSpan(prefix))
}

// ScanSpan implements tenant.SystemKV.
func (s KV) ScanSpan(ctx context.Context, span tenant.Span) (items []tenant.Item, err error) {
	req := &vipkvpb.ScanRequest{Start: []byte(span.Start), End: []byte(span.End), KeysOnly: span.KeysOnly}
	for {
		if span.Limit > 0 {
			req.Limit = uint32(min(span.Limit-len(items), scanPageItems))
		}
		page, err := s.page(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			items = append(items,
				tenant.Item{Key: string(item.Key), Value: item.Value, Version: item.Version})
		}
		if len(page.ResumeToken) == 0 || span.Limit > 0 && len(items) >= span.Limit {
			return items, nil
		}
		req.ResumeToken = page.ResumeToken
	}
}

// page returns one page of a scan.
func (s KV) page(
	ctx context.Context, req *vipkvpb.ScanRequest,
) (*vipkvpb.ScanResponse, error) {
	plan, err := mvcc.NewScanPlan(proto.SystemTenant, req)
	if err != nil {
		return nil, err
	}
	if err := s.Router.Run(ctx, plan, route.AllowAll); err != nil {
		return nil, err
	}
	return plan.Response(), nil
}

// Commit implements tenant.SystemKV.
func (s KV) Commit(
	ctx context.Context, conditions []tenant.Condition, mutations []tenant.Mutation,
) error {
	req := &vipkvpb.CommitRequest{RequestId: newRequestID(s.NowMs())}
	for _, c := range conditions {
		req.Conditions = append(req.Conditions,
			&vipkvpb.Condition{Key: []byte(c.Key), Version: c.Version})
	}
	for _, m := range mutations {
		req.Mutations = append(req.Mutations,
			&vipkvpb.Mutation{Key: []byte(m.Key), Value: m.Value, Delete: m.Delete})
	}
	_, err := coordinator.Execute[*vipkvpb.CommitResponse](ctx, s.Router.Send, proto.SystemTenant, req)
	return err
}

// EraseTenant implements tenant.Data.
func (s KV) EraseTenant(
	ctx context.Context, t proto.TenantID, from []byte,
) (next []byte, bytes uint64, err error) {
	if len(from) == 0 {
		from = keys.TenantPrefix(t)
	}
	resp, err := s.send(ctx, t, &internalpb.EraseTenantRequest{From: from})
	if err != nil {
		return nil, 0, err
	}
	return resp.ResumeKey, mvcc.AnswerOf[*internalpb.EraseResponse](resp).GetBytes(), nil
}

// EraseHistory implements tenant.Data.
func (s KV) EraseHistory(ctx context.Context, key string) error {
	for {
		resp, err := s.send(ctx, proto.SystemTenant,
			&internalpb.EraseHistoryRequest{Key: []byte(key)})
		if err != nil || len(resp.ResumeKey) == 0 {
			return err
		}
	}
}

// Keys implements tenant.Records.
func (s KV) Keys(ctx context.Context, after string, limit int) (out []string, err error) {
	req := &vipkvpb.ScanRequest{KeysOnly: true, Limit: uint32(limit)}
	if after != "" {
		req.Start = append([]byte(after), 0)
	}
	page, err := s.page(ctx, req)
	for _, item := range page.GetItems() {
		out = append(out, string(item.Key))
	}
	return out, err
}

func newRequestID(nowMs int64) *vipkvpb.RequestId {
	var random [reqid.Length]byte
	_, _ = rand.Read(random[:]) // never fails
	id := reqid.New(nowMs, random)
	return &vipkvpb.RequestId{Id: id[:]}
}

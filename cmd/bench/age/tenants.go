package age

import (
	"context"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// evaluate runs a request on the newest state of a store, as if that were one range.
func evaluate(store storage.Reader, id proto.TenantID, s mvcc.Sealer, request gproto.Message) (*mvcc.Result, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Message: request, Tenant: id})
	if err != nil {
		return nil, err
	}
	return mvcc.Evaluate(&mvcc.Env{Reader: store, Sealer: s, Tenant: id, Now: keys.NewestVersion}, cmd)
}

func readTenants(ctx context.Context, store storage.Reader, k *encryption.Keyfile) (map[proto.TenantID]*internalpb.TenantRecord, error) {
	system, err := encryption.SystemDomain(k, encryption.Options{})
	if err != nil {
		return nil, err
	}
	defer system.Close()
	return tenant.AllRecords(ctx, systemRange{store: store, domain: system})
}

// systemRange has the methods of tenant.SystemKV that tenant.AllRecords calls.
type systemRange struct {
	tenant.SystemKV
	store  storage.Reader
	domain *encryption.Domain
}

func (s systemRange) Get(_ context.Context, key string) (value []byte, version uint64, found bool, err error) {
	res, err := evaluate(s.store, proto.SystemTenant, s.domain, &vipkvpb.GetRequest{Key: []byte(key)})
	if err != nil {
		return nil, 0, false, err
	}
	got := mvcc.AnswerOf[*vipkvpb.GetResponse](res.Response)
	return got.Value, got.Version, got.Found, nil
}

func (s systemRange) Scan(_ context.Context, prefix string) (items []tenant.Item, _ error) {
	for start, end := []byte(prefix), []byte(tenant.PrefixSpan(prefix).End); len(start) > 0; {
		res, err := evaluate(s.store, proto.SystemTenant, s.domain, &vipkvpb.ScanRequest{Start: start, End: end})
		if err != nil {
			return nil, err
		}
		for _, item := range mvcc.AnswerOf[*vipkvpb.ScanResponse](res.Response).Items {
			items = append(items, tenant.Item{Key: string(item.Key), Value: item.Value, Version: item.Version})
		}
		start = res.Response.ResumeKey
	}
	return items, nil
}

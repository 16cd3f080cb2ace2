package consumer

import (
	"context"
	"crypto/rand"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
)

// Restamp gives the cursors of a promoted tenant's consumers its new origin. Other tokens may have seen lost writes, but a
// cursor that has survived was committed after all that its consumer had seen. Restamp can be repeated.
func (r *Registry) Restamp(ctx context.Context, p *internalpb.PairRecord) error {
	t := proto.TenantID(p.Tenant)
	holds, err := r.holds(ctx, t)
	for _, h := range holds {
		cursor, err := coordinator.Execute[*vipkvpb.GetResponse](ctx, r.cfg.Router.Send, t, &vipkvpb.GetRequest{Key: h.Name})
		if err != nil {
			return err
		}
		token := watch.Restamp(cursor.Value, p.Domain, p.FormerOrigin, p.Origin)
		if token == nil {
			continue
		}
		var random [reqid.Length]byte
		_, _ = rand.Read(random[:]) // never fails
		id := reqid.New(r.cfg.NowMs(), random)
		put := &vipkvpb.PutRequest{Key: h.Name, Value: token, IfVersion: cursor.Version, RequestId: &vipkvpb.RequestId{Id: id[:]}}
		if _, err := coordinator.Execute[*vipkvpb.PutResponse](ctx, r.cfg.Router.Send, t, put); err != nil {
			return err
		}
	}
	return err
}

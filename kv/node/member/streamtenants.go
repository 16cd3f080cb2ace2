package member

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// TenantsWithStreams returns the tenants that may have streams, and whose space for streams begins in a range that this
// node leads. So each tenant with streams is in the result of one node. It reads only this node's store, and tenants
// without data cost nothing. The system tenant and the internal tenant are left out.
func (m *Member) TenantsWithStreams() (tenants []proto.TenantID, err error) {
	for _, st := range m.garbage.ledRanges() {
		found, err := tenantsWithStreams(m.cfg.Engine, st.Descriptor.Start, st.Descriptor.End)
		if err != nil {
			return nil, fmt.Errorf("find the streams of range %d: %w", st.Range, err)
		}
		tenants = append(tenants, found...)
	}
	return tenants, nil
}

// tenantsWithStreams is TenantsWithStreams for the range from start to end. An empty end means no upper bound.
func tenantsWithStreams(r storage.Reader, start, end []byte) (tenants []proto.TenantID, err error) {
	streamsOf := func(t proto.TenantID) []byte { return keys.Replicated(t, keys.SpaceStreams, nil) }
	add := func(t proto.TenantID) {
		if t != proto.SystemTenant && t < keys.InternalTenant && keys.Within(streamsOf(t), start, end) &&
			(len(tenants) == 0 || tenants[len(tenants)-1] != t) {
			tenants = append(tenants, t)
		}
	}
	lower, upper := keys.DataSpan(start, end)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for from := start; it.SeekGE(keys.Data(from)); {
		engineKey, _ := it.Item()
		key, _, err := keys.ParseData(engineKey)
		if err != nil {
			return nil, err
		}
		t := keys.TenantOf(key)
		if t >= keys.InternalTenant {
			break
		}
		if from = streamsOf(t); bytes.Compare(key, from) >= 0 { // streams are a tenant's last space
			add(t)
			from = streamsOf(t + 1)
		}
	}
	if len(end) > 0 {
		add(keys.TenantOf(end)) // if the range ends amid a tenant's streams, they may all lie in later ranges
	}
	return tenants, nil
}

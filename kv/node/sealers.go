package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The cache of subkeys may take an eighth as much as cache-bytes, within these bounds.
const subkeyBytesMin, subkeyBytesMax = 8 << 20, 256 << 20

// openKeyring creates the cache of the tenants' keys, with its metrics.
func (n *Node) openKeyring() (err error) {
	n.keyring, err = encryption.NewKeyring(encryption.KeyringConfig{OnLoad: n.recordKeyLoad,
		Load: n.registry.KeysOf, Service: n.keyServices, System: n.system, Logger: n.log,
		SubkeyBytes: min(max(n.cfg.cacheBytes()/8, subkeyBytesMin), subkeyBytesMax)})
	if err != nil {
		return err
	}
	n.metrics.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_subkey_cache_bytes",
			Help: "Memory used by the cache of the subkeys that decrypt tenants' values."},
			func() float64 { return float64(n.keyring.SubkeyStats().Bytes) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "vipkv_subkey_cache_misses_total",
			Help: "Subkeys that were derived from tenants' data keys."},
			func() float64 { return float64(n.keyring.SubkeyStats().Derived) }))
	return nil
}

// sealerFor returns the sealer that encrypts and decrypts a tenant's values. For the system tenant it also works before
// assemble has created the keyring.
func (n *Node) sealerFor(ctx context.Context, t proto.TenantID) (mvcc.Sealer, error) {
	if t == proto.SystemTenant {
		return n.system, nil
	}
	d, err := n.keyring.Domain(ctx, t)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// hasKeys implements txn.Config.HasKeys.
func (n *Node) hasKeys(t proto.TenantID) bool { return t == proto.SystemTenant || n.keyring.Holds(t) }

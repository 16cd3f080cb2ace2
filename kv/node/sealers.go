package node

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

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

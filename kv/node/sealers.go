package node

import (
	"context"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// sealers finds each tenant's sealer, which encrypts and decrypts the tenant's values.
type sealers struct {
	system  *encryption.Domain
	keyring *encryption.Keyring
}

func (s *sealers) forTenant(ctx context.Context, t proto.TenantID) (mvcc.Sealer, error) {
	if t == proto.SystemTenant {
		return s.system, nil
	}
	d, err := s.keyring.Domain(ctx, t)
	if err != nil {
		return nil, err
	}
	return d, nil
}

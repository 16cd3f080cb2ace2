package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// TokenKeysMax bounds the token keys of one tenant. Calls of AddTokenKey that race can each add one more.
	TokenKeysMax = 16
	// publicKeyBytesMax is more than the largest supported key has.
	publicKeyBytesMax = 1 << 10
)

// AddTokenKey stores a public key (PKIX, DER) with which nodes verify the tenant's tokens. It returns the key, and the
// fingerprint of the cluster's authority. If the tenant has this public key already, AddTokenKey returns the stored
// one, so a retry adds nothing. Errors: *rpcerr.InvalidArgumentError, *rpcerr.TooLargeError, *version.ClosedError.
func (r *Registry) AddTokenKey(
	ctx context.Context, t proto.TenantID, publicKey []byte, label string,
) (key *vipkvpb.TokenKey, authority string, err error) {
	if len(publicKey) > publicKeyBytesMax {
		return nil, "", rpcerr.TooLarge("public key", len(publicKey), publicKeyBytesMax)
	}
	public, err := token.ParsePublicKey(publicKey)
	if err != nil {
		return nil, "", rpcerr.Invalid("public_key", err.Error())
	}
	if err := cmp.Or(checkLabel(label), r.cfg.ClusterVersion.Require(version.Permissions, "a token key")); err != nil {
		return nil, "", err
	}
	if authority, err = r.cfg.Fingerprint(ctx); err != nil {
		return nil, "", fmt.Errorf("get the certificate authority's fingerprint for a token key: %w", err)
	}
	keys, err := r.TokenKeys(ctx, t)
	if err != nil {
		return nil, "", err
	}
	if i := slices.IndexFunc(keys, func(k *vipkvpb.TokenKey) bool { return slices.Equal(k.PublicKey, publicKey) }); i >= 0 {
		return keys[i], authority, nil
	}
	if len(keys) >= TokenKeysMax {
		return nil, "", rpcerr.TooLarge("number of token keys", len(keys)+1, TokenKeysMax)
	}
	key = &vipkvpb.TokenKey{Id: newKeyID(r.cfg.Pepper), Label: label, CreatedMs: r.cfg.Now().UnixMilli(),
		Algorithm: public.Algorithm(), PublicKey: publicKey}
	m, err := putRecord(tokenKeyRecordKey(key.Id), &internalpb.TokenKeyRecord{Tenant: uint32(t), Key: key})
	if err == nil {
		listEntry := Mutation{Key: tokenKeyListPrefixOf(t) + key.Id, Value: m.Value}
		err = r.cfg.KV.Commit(ctx, []Condition{{m.Key, 0}}, []Mutation{m, listEntry})
	}
	if err != nil {
		return nil, "", fmt.Errorf("add a token key of tenant %d: %w", t, err)
	}
	return key, authority, nil
}

// TokenKeys returns the token keys of a tenant, the oldest first.
func (r *Registry) TokenKeys(ctx context.Context, t proto.TenantID) ([]*vipkvpb.TokenKey, error) {
	items, err := r.cfg.KV.Scan(ctx, tokenKeyListPrefixOf(t))
	if err != nil {
		return nil, fmt.Errorf("list token keys of tenant %d: %w", t, err)
	}
	keys := make([]*vipkvpb.TokenKey, len(items))
	for i, item := range items {
		record := new(internalpb.TokenKeyRecord)
		if err := unmarshal(item, record); err != nil {
			return nil, err
		}
		keys[i] = record.Key
	}
	slices.SortStableFunc(keys, func(a, b *vipkvpb.TokenKey) int { return cmp.Compare(a.GetCreatedMs(), b.GetCreatedMs()) })
	return keys, nil
}

// RevokeTokenKey deletes a token key of a tenant. Within 5 seconds all nodes refuse its tokens. Errors: *NotFoundError,
// *rpcerr.InvalidArgumentError.
func (r *Registry) RevokeTokenKey(ctx context.Context, t proto.TenantID, id string) error {
	if parsed, ok := credential.KeyIDOf(id); !ok || parsed != id {
		return rpcerr.Invalid("id", fmt.Sprintf("must have %d letters or digits", credential.KeyIDLength))
	}
	listEntry := tokenKeyListPrefixOf(t) + id
	_, _, found, err := r.cfg.KV.Get(ctx, listEntry)
	if err == nil && !found {
		return &NotFoundError{What: "token key " + id}
	}
	if err == nil {
		err = r.cfg.KV.Commit(ctx, nil, []Mutation{{Key: tokenKeyRecordKey(id), Delete: true}, {Key: listEntry, Delete: true}})
	}
	if err != nil {
		return fmt.Errorf("revoke token key %s: %w", id, err)
	}
	return nil
}

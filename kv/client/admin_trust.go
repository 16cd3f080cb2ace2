package client

import (
	"context"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ListRootKeys returns the root keys in the nodes' keyfiles, and whether each is still needed. A root key encrypts the
// tenants' encryption keys and the cluster's own records. Every node has a copy of the root keys in its keyfile.
func (a *Admin) ListRootKeys(ctx context.Context) ([]*vipkvpb.RootKeyInfo, error) {
	req := &vipkvpb.ListRootKeysRequest{}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListRootKeys, req, call{name: "list root keys", extraTime: 5 * time.Second})
	return res.GetKeys(), err
}

// ActivateRootKey makes the root key with this id the active one. The records that were encrypted with the old root key
// are re-encrypted in the background. ListRootKeys shows when the old key is no longer needed. The call fails with the
// status code FailedPrecondition while a node lacks the new key. Calling it again is harmless.
func (a *Admin) ActivateRootKey(ctx context.Context, id string) error {
	req := &vipkvpb.ActivateRootKeyRequest{Id: id}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.ActivateRootKey, req,
		call{name: "activate root key", writes: true})
	return err
}

// Authority describes the certificate authority by which clients recognise the cluster's nodes, and the old authority
// during a replacement. Client.Authority returns the certificate itself.
func (a *Admin) Authority(ctx context.Context) (*vipkvpb.Authority, error) {
	req := &vipkvpb.GetAuthorityRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetAuthority, req, call{name: "get the authority"})
}

// ReplaceAuthority makes a new authority to sign the certificates that nodes present to clients. Every credential
// contains the fingerprint of one authority. Starting two minutes after the call, new credentials contain the
// fingerprint of the new authority. Older credentials keep working until EndAuthority. The call fails with the status
// code FailedPrecondition if an earlier replacement was not completed by EndAuthority.
func (a *Admin) ReplaceAuthority(ctx context.Context) (*vipkvpb.Authority, error) {
	req := &vipkvpb.ReplaceAuthorityRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.ReplaceAuthority, req,
		call{name: "replace the authority", writes: true, atMostOnce: true})
}

// EndAuthority retires the authority that ReplaceAuthority has replaced: clients whose credentials contain the old
// fingerprint can no longer connect. The call fails with the status code FailedPrecondition if this client's own
// credential contains the old fingerprint. Calling EndAuthority again is harmless.
func (a *Admin) EndAuthority(ctx context.Context) (*vipkvpb.Authority, error) {
	req := &vipkvpb.EndAuthorityRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.EndAuthority, req,
		call{name: "end the old authority", writes: true})
}

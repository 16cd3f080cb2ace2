package client

import (
	"context"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ListRootKeys returns the root keys in the nodes' keyfiles, and whether each is still needed.
func (a *Admin) ListRootKeys(ctx context.Context) ([]*vipkvpb.RootKeyInfo, error) {
	var res *vipkvpb.ListRootKeysResponse
	req := &vipkvpb.ListRootKeysRequest{}
	err := a.c.do(ctx, call{name: "list root keys",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).ListRootKeys(ctx, req, opts...)
			return err
		}})
	return res.GetKeys(), err
}

// ActivateRootKey makes the root key with this id the active one. Stored records are re-encrypted in the background.
// ListRootKeys shows when the old key is no longer needed. The call fails with the status code FailedPrecondition while
// a node lacks the new key. Calling it again is harmless.
func (a *Admin) ActivateRootKey(ctx context.Context, id string) error {
	req := &vipkvpb.ActivateRootKeyRequest{Id: id}
	return a.c.do(ctx, call{name: "activate root key", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			_, err := vipkvpb.NewAdminClient(conn).ActivateRootKey(ctx, req, opts...)
			return err
		}})
}

// Authority returns the certificate authority by which clients recognise the cluster's nodes.
func (a *Admin) Authority(ctx context.Context) (*vipkvpb.Authority, error) {
	var res *vipkvpb.Authority
	req := &vipkvpb.GetAuthorityRequest{}
	err := a.c.do(ctx, call{name: "get the authority",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).GetAuthority(ctx, req, opts...)
			return err
		}})
	return res, err
}

// ReplaceAuthority makes a new authority that signs the nodes' certificates for clients. Every credential contains the
// fingerprint of one authority. Credentials created from two minutes after the call onwards contain that of the new
// authority. Older credentials keep working until EndAuthority. The call fails with the status code FailedPrecondition
// if an earlier replacement was not completed by EndAuthority.
func (a *Admin) ReplaceAuthority(ctx context.Context) (*vipkvpb.Authority, error) {
	var res *vipkvpb.Authority
	req := &vipkvpb.ReplaceAuthorityRequest{}
	err := a.c.do(ctx, call{name: "replace the authority", writes: true, once: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).ReplaceAuthority(ctx, req, opts...)
			return err
		}})
	return res, err
}

// EndAuthority retires the authority that ReplaceAuthority has replaced: clients with credentials that name it can no
// longer connect. It fails with the status code FailedPrecondition if this client's credential is one of them. Calling
// it again is harmless.
func (a *Admin) EndAuthority(ctx context.Context) (*vipkvpb.Authority, error) {
	var res *vipkvpb.Authority
	req := &vipkvpb.EndAuthorityRequest{}
	err := a.c.do(ctx, call{name: "end the old authority", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).EndAuthority(ctx, req, opts...)
			return err
		}})
	return res, err
}

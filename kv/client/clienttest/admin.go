package clienttest

import (
	"context"
	"slices"
	"sort"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type adminServer struct {
	vipkvpb.UnimplementedAdminServer
	*node
}

func (n *adminServer) CreateTenant(ctx context.Context, r *vipkvpb.CreateTenantRequest) (
	res *vipkvpb.CreateTenantResponse, err error,
) {
	err = n.asAdmin(ctx, func(s *store) error {
		t, credential, err := s.createTenant(r.Name)
		if err == nil {
			res = &vipkvpb.CreateTenantResponse{Tenant: proto.CloneOf(t.pb), Credential: credential}
		}
		return err
	})
	return res, err
}

func (n *adminServer) GetTenant(ctx context.Context, r *vipkvpb.GetTenantRequest) (res *vipkvpb.Tenant, err error) {
	err = n.withTenant(ctx, r.Name, func(_ *store, t *tenant) error {
		res = proto.CloneOf(t.pb)
		return nil
	})
	return res, err
}

func (n *adminServer) ListTenants(ctx context.Context, _ *vipkvpb.ListTenantsRequest) (
	res *vipkvpb.ListTenantsResponse, err error,
) {
	err = n.asAdmin(ctx, func(s *store) error {
		res = &vipkvpb.ListTenantsResponse{}
		for _, t := range s.tenants {
			res.Tenants = append(res.Tenants, proto.CloneOf(t.pb))
		}
		sort.Slice(res.Tenants, func(i, j int) bool { return res.Tenants[i].Id < res.Tenants[j].Id })
		return nil
	})
	return res, err
}

// withTenant is like asAdmin, but also looks up the named tenant and passes it to f. It returns NotFound if there is no
// such tenant. The credential methods below all use withTenant, so this fake supports only tenants' credentials and not
// admin credentials.
func (n *adminServer) withTenant(
	ctx context.Context, name string, f func(s *store, t *tenant) error,
) error {
	return n.asAdmin(ctx, func(s *store) error {
		t := s.tenants[name]
		if t == nil {
			return status.Error(codes.NotFound, "no such tenant")
		}
		return f(s, t)
	})
}

func (n *adminServer) CreateCredential(ctx context.Context, r *vipkvpb.CreateCredentialRequest) (
	res *vipkvpb.CreateCredentialResponse, err error,
) {
	err = n.withTenant(ctx, r.Tenant, func(s *store, t *tenant) error {
		c := s.createCredential(t, r.Label)
		res = &vipkvpb.CreateCredentialResponse{Credential: c.text, Info: proto.CloneOf(c.info)}
		return nil
	})
	return res, err
}

func (n *adminServer) ListCredentials(ctx context.Context, r *vipkvpb.ListCredentialsRequest) (
	res *vipkvpb.ListCredentialsResponse, err error,
) {
	err = n.withTenant(ctx, r.Tenant, func(_ *store, t *tenant) error {
		res = &vipkvpb.ListCredentialsResponse{}
		for _, c := range t.credentials {
			res.Credentials = append(res.Credentials, proto.CloneOf(c.info))
		}
		return nil
	})
	return res, err
}

func (n *adminServer) RevokeCredential(ctx context.Context, r *vipkvpb.RevokeCredentialRequest) (
	res *vipkvpb.RevokeCredentialResponse, err error,
) {
	err = n.withTenant(ctx, r.Tenant, func(_ *store, t *tenant) error {
		before := len(t.credentials)
		revoked := func(c issuedCredential) bool { return c.info.Id == r.Id }
		t.credentials = slices.DeleteFunc(t.credentials, revoked)
		if len(t.credentials) == before {
			return status.Error(codes.NotFound, "no such credential")
		}
		t.pb.Credentials--
		res = &vipkvpb.RevokeCredentialResponse{}
		return nil
	})
	return res, err
}

func (n *adminServer) SuspendTenant(ctx context.Context, r *vipkvpb.SuspendTenantRequest) (
	res *vipkvpb.Tenant, err error,
) {
	err = n.withTenant(ctx, r.Name, func(_ *store, t *tenant) error {
		t.pb.Phase = vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
		res = proto.CloneOf(t.pb)
		res.Fenced = true
		return nil
	})
	return res, err
}

// DeleteTenant marks the tenant as being deleted. In this fake, the deletion never completes, and the reported progress
// is made up.
func (n *adminServer) DeleteTenant(ctx context.Context, r *vipkvpb.DeleteTenantRequest) (
	res *vipkvpb.Tenant, err error,
) {
	err = n.withTenant(ctx, r.Name, func(_ *store, t *tenant) error {
		t.pb.Phase = vipkvpb.TenantPhase_TENANT_PHASE_DELETING
		t.pb.Deletion = &vipkvpb.Deletion{KeysDestroyed: true, BytesDeleted: 3 << 20, RangesLeft: 2}
		res = proto.CloneOf(t.pb)
		return nil
	})
	return res, err
}

// nodes describes all nodes. Cluster.mu must be held.
func (n *adminServer) nodes() (out []*vipkvpb.Node) {
	for i, addr := range n.c.addrs {
		state := vipkvpb.NodeState_NODE_STATE_LIVE
		if n.c.mu.servers[i] == nil {
			state = vipkvpb.NodeState_NODE_STATE_LOST
		}
		out = append(out, &vipkvpb.Node{
			Id: uint64(i + 1), ClientAddress: addr, State: state, Replicas: 2, Version: "test"})
	}
	return out
}

func (n *adminServer) ListNodes(ctx context.Context, _ *vipkvpb.ListNodesRequest) (
	res *vipkvpb.ListNodesResponse, err error,
) {
	err = n.asAdmin(ctx, func(*store) error {
		res = &vipkvpb.ListNodesResponse{Nodes: n.nodes()}
		return nil
	})
	return res, err
}

func (n *adminServer) ListRanges(ctx context.Context, r *vipkvpb.ListRangesRequest) (
	res *vipkvpb.ListRangesResponse, err error,
) {
	err = n.asAdmin(ctx, func(*store) error {
		res = &vipkvpb.ListRangesResponse{}
		if len(r.After) == 0 {
			res.Ranges = []*vipkvpb.RangeInfo{{
				Id: rangeID, Start: []byte{0, 0, 0, 1}, EpochVersion: 1,
				LeaderStore: uint64(n.c.mu.leader + 1)}}
		}
		return nil
	})
	return res, err
}

func (n *adminServer) Status(ctx context.Context, _ *vipkvpb.StatusRequest) (
	res *vipkvpb.StatusResponse, err error,
) {
	err = n.asAdmin(ctx, func(s *store) error {
		res = &vipkvpb.StatusResponse{
			ClusterId: "test", Version: "test", Nodes: n.nodes(), Ranges: 1, Tenants: uint32(len(s.tenants)),
		}
		return nil
	})
	return res, err
}

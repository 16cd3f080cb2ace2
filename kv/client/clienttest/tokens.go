package clienttest

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkv "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type role struct {
	pb     *vipkvpb.Role
	policy *authz.Policy
}

func (n *adminServer) GetRole(ctx context.Context, r *vipkvpb.GetRoleRequest) (res *vipkvpb.Role, err error) {
	err = n.withTenant(ctx, r.Tenant, func(_ *store, t *tenant) error {
		if res = t.roles[r.Name].pb; res == nil {
			return status.Error(codes.NotFound, "no such role")
		}
		return nil
	})
	return res, err
}

func (n *adminServer) SetRole(ctx context.Context, r *vipkvpb.SetRoleRequest) (*vipkvpb.Role, error) {
	return r.Role, n.withTenant(ctx, r.Tenant, func(_ *store, t *tenant) error {
		policy, err := authz.Compile(r.Role)
		if err == nil {
			t.roles[r.Role.GetName()] = role{r.Role, policy}
		}
		return err
	})
}

func (n *adminServer) AddTokenKey(ctx context.Context, r *vipkvpb.AddTokenKeyRequest) (res *vipkvpb.AddTokenKeyResponse, err error) {
	err = n.withTenant(ctx, r.Tenant, func(s *store, t *tenant) error {
		key, err := token.ParsePublicKey(r.PublicKey)
		if err != nil {
			return rpcerr.Invalid("public_key", err.Error())
		}
		s.credentialCount++
		id := keyID(s.credentialCount)
		t.tokenKeys[id] = key
		res = &vipkvpb.AddTokenKeyResponse{Authority: credential.Fingerprint(s.root),
			Key: &vipkvpb.TokenKey{Id: id, Label: r.Label, Algorithm: key.Algorithm(), CreatedMs: s.nowMs()}}
		return nil
	})
	return res, err
}

// holder is a caller who has shown a token. The zero value stands for a caller with a credential, who may do anything.
type holder struct {
	tenant *tenant
	authz.Principal
}

type holderKey struct{}

func holderOf(ctx context.Context) holder {
	h, _ := ctx.Value(holderKey{}).(holder)
	return h
}

// checkToken verifies the caller's token, if it has one, and checks the request against the token's role. It returns a
// context for holderOf.
func (c *Cluster) checkToken(ctx context.Context, method string, req any) (context.Context, error) {
	text, _ := credentialOf(ctx)
	if !credential.IsToken(text) {
		return ctx, nil
	}
	c.mu.Lock()
	h, err := c.mu.store.verify(text)
	c.mu.Unlock()
	if err != nil {
		return ctx, status.Error(codes.Unauthenticated, err.Error())
	}
	return context.WithValue(ctx, holderKey{}, h), c.rules[method].CheckRequest(h.Principal, method, req)
}

func (s *store) verify(text string) (holder, error) {
	unverified, err := token.Parse(text)
	if err != nil {
		return holder{}, err
	}
	for _, t := range s.tenants {
		key := t.tokenKeys[unverified.KeyID()]
		if key == nil {
			continue
		}
		claims, err := unverified.Verify(key)
		if err != nil {
			return holder{}, err
		}
		p, err := authz.NewPrincipal(vipkv.TenantID(t.pb.Id), authz.RoleTenant)
		if err != nil {
			return holder{}, err
		}
		policy := t.roles[claims.Role].policy
		if policy == nil {
			policy = authz.MissingRole(claims.Role)
		}
		return holder{t, p.Restrict(policy).WithSubject(claims.Subject)}, claims.Check(time.UnixMilli(s.nowMs()))
	}
	return holder{}, token.ErrSignature
}

package inmemory

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/authz"
)

// access is both the registry's storage and admission's authenticator. Each write of the registry empties the cache of
// credentials, so a revocation or a changed role holds at once. A node polls for such changes.
type access struct {
	tenant.SystemKV
	cfg     tenant.AuthConfig
	current atomic.Pointer[tenant.Authenticator]
}

func newAccess(cfg tenant.AuthConfig) (*access, error) {
	a := &access{SystemKV: cfg.KV, cfg: cfg}
	return a, a.emptyCache()
}

func (a *access) emptyCache() error {
	fresh, err := tenant.NewAuthenticator(a.cfg)
	if err == nil {
		a.current.Store(fresh)
	}
	return err
}

// Commit implements tenant.SystemKV.
func (a *access) Commit(ctx context.Context, conditions []tenant.Condition, mutations []tenant.Mutation) error {
	// A cancelled write could be applied after the cache was emptied.
	err := a.SystemKV.Commit(context.WithoutCancel(ctx), conditions, mutations)
	return cmp.Or(err, a.emptyCache())
}

// AuthenticateCached implements admission.Authenticator.
func (a *access) AuthenticateCached(credential string) (p authz.Principal, err error, ok bool) {
	return a.current.Load().AuthenticateCached(credential)
}

// Authenticate implements admission.Authenticator.
func (a *access) Authenticate(ctx context.Context, credential string) (authz.Principal, error) {
	return a.current.Load().Authenticate(ctx, credential)
}

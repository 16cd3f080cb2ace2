package tenant

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A copy of a cluster has the original's tenants, and so uses the original's keys in external services. Each wrapped
// key records the cluster that made the service's key, so that a copy neither destroys it nor mistakes it for its own.

// UnknownMaker stands for the maker of a key that has no record of it, in a cluster that may be a copy.
const UnknownMaker = "unknown"

// Holders returns one entry for each key that has ever wrapped a KEK of a tenant, the newest first. The keyfile counts as
// one key. UntilMs is 0 if the key still does so.
func Holders(keys *internalpb.TenantKeys) (holders []*internalpb.FormerHolder) {
	add := func(h *internalpb.FormerHolder) {
		same := func(o *internalpb.FormerHolder) bool { return o.Service == h.Service && o.KeyName == h.KeyName }
		if !slices.ContainsFunc(holders, same) {
			holders = append(holders, h)
		}
	}
	for _, kek := range slices.Backward(keys.GetKeks()) {
		add(&internalpb.FormerHolder{Service: kek.Service, KeyName: kek.KeyName, MadeBy: kek.MadeBy, Address: kek.Address})
	}
	for _, h := range slices.Backward(keys.GetFormer()) {
		add(h)
	}
	return holders
}

// InheritedFrom returns "" if this cluster has made an external key with the given record of its maker. Otherwise it
// returns the id of the cluster that has, or UnknownMaker.
func (r *Registry) InheritedFrom(ctx context.Context, madeBy string) (string, error) {
	if madeBy == r.cfg.Cluster && madeBy != "" {
		return "", nil
	}
	if madeBy != "" {
		return madeBy, nil
	}
	if copied, err := r.mayBeCopy(ctx); err != nil || !copied {
		return "", err
	}
	return UnknownMaker, nil
}

func (r *Registry) mayBeCopy(ctx context.Context) (bool, error) {
	if r.cfg.MayBeCopy == nil {
		return false, nil
	}
	copied, err := r.cfg.MayBeCopy(ctx)
	if err != nil {
		return false, fmt.Errorf("find out whether this cluster is a copy: %w", err)
	}
	return copied, nil
}

// nextExternalKey returns the key of an external service that is to wrap a tenant's next KEK, and its maker. An empty
// name leaves the choice to encryption.StageKeys.
func (r *Registry) nextExternalKey(ctx context.Context, keys *internalpb.TenantKeys, service string) (name, madeBy string, err error) {
	if !r.cfg.ClusterVersion.Open(version.Lifecycle) {
		return "", "", nil
	}
	shared, err := r.mayBeCopy(ctx) // the original may use the usual name, now or later
	if err != nil {
		return "", "", err
	}
	for _, h := range Holders(keys) {
		if h.Service != service {
			continue
		}
		switch from, err := r.InheritedFrom(ctx, h.MadeBy); {
		case err != nil:
			return "", "", err
		case from == "":
			return h.KeyName, r.cfg.Cluster, nil
		case from == UnknownMaker: // probably this cluster, and the key's owner controls the tenant through this key
			return h.KeyName, "", nil
		}
		shared = true
	}
	if shared {
		name = fmt.Sprintf("vipkv-%016x-%.8s", keys.DomainId, r.cfg.Cluster)
	}
	return name, r.cfg.Cluster, nil
}

// noteMaker records the maker and the address of the external key that wraps the last KEK of keys.
func (r *Registry) noteMaker(keys *internalpb.TenantKeys, madeBy string) {
	kek := keys.Keks[len(keys.Keks)-1]
	if service, err := encryption.ExternalNamed(r.cfg.Service, kek.Service); err == nil && r.cfg.ClusterVersion.Open(version.Lifecycle) {
		kek.MadeBy, kek.Address = madeBy, service.Address()
	}
}

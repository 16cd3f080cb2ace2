package encryption

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// KeyfileService is the name of the key service that every node has.
const KeyfileService = "keyfile"

// External is a key service outside the cluster. It has a key of its own for each tenant, so that one tenant's key can
// be destroyed.
type External interface {
	KeyService
	// Address says where the service is, for reports.
	Address() string
	// Lifetimes returns how often unwrapped keys that are in use must be unwrapped again, and for how long they may be
	// used while that fails with ErrUnreachable.
	Lifetimes() (checkEvery, grace time.Duration)
	// CreateKey makes a key, unless it exists.
	CreateKey(ctx context.Context, ref string) error
	// Exportable reports whether the service allows copies of a key to be taken out. It is false for a missing key.
	Exportable(ctx context.Context, ref string) (bool, error)
	// DestroyKey deletes a key for good. It returns nil once the service says that it has no such key.
	DestroyKey(ctx context.Context, ref string) error
}

// Services is the keyfile together with external services. As a KeyService it is the keyfile. The functions of this
// package that are given a Services unwrap each KEK with the service that the KEK names.
type Services struct {
	KeyService
	External map[string]External // by name
}

// ExternalNamed returns the external service of ks that has a name.
func ExternalNamed(ks KeyService, name string) (External, error) {
	names := []string{ks.Name()}
	if all, ok := ks.(*Services); ok {
		if service := all.External[name]; service != nil {
			return service, nil
		}
		names = append(names, slices.Sorted(maps.Keys(all.External))...)
	}
	return nil, fmt.Errorf("the key service %q is not configured here, only %s: add it to the file of --key-services",
		name, strings.Join(names, ", "))
}

func serviceNamed(ks KeyService, name string) (KeyService, error) {
	if name == ks.Name() {
		return ks, nil
	}
	return ExternalNamed(ks, name)
}

// ServiceOf returns the name of a tenant's key service. During a move, it is the new one.
func ServiceOf(tk *internalpb.TenantKeys) string { return newestKEK(tk).GetService() }

// EverExternal reports whether an external service wraps, or has wrapped, any of a tenant's keys.
func EverExternal(tk *internalpb.TenantKeys) bool {
	// A tenant has a former holder only after a move, which is to or from an external service.
	return len(tk.GetFormer()) > 0 ||
		slices.ContainsFunc(tk.GetKeks(), func(w *internalpb.WrappedKek) bool { return w.Service != KeyfileService })
}

// NewExternalKeys is NewTenantKeys for an external service, in which it creates the tenant's key.
func NewExternalKeys(ctx context.Context, service External, now time.Time) (*internalpb.TenantKeys, error) {
	tk := &internalpb.TenantKeys{DomainId: newDomainID()}
	return tk, addExternalKeys(ctx, service, tk, now)
}

func addExternalKeys(ctx context.Context, service External, tk *internalpb.TenantKeys, now time.Time) error {
	ref := fmt.Sprintf("vipkv-%016x", tk.DomainId)
	if err := service.CreateKey(ctx, ref); err != nil {
		return err
	}
	return addKeys(ctx, service, ref, tk, now)
}

// lifetimesOf returns the shortest External.Lifetimes of the services that wrap tk, or zeros if none is external.
func lifetimesOf(ks KeyService, tk *internalpb.TenantKeys) (checkEvery, grace time.Duration) {
	for _, w := range tk.Keks {
		if w.Service == KeyfileService {
			continue
		}
		if service, err := ExternalNamed(ks, w.Service); err == nil {
			c, g := service.Lifetimes()
			if checkEvery == 0 {
				checkEvery, grace = c, g
			}
			checkEvery, grace = min(checkEvery, c), min(grace, g)
		}
	}
	return checkEvery, grace
}

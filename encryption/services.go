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

// Monitored is an External that checks in the background whether it can be used.
type Monitored interface {
	// Fault returns the error of the last check, or nil. It does not call the service.
	Fault() error
}

// Faults says, by name, why external services cannot be used now.
func (s *Services) Faults() map[string]string {
	faults := map[string]string{}
	for name, service := range s.External {
		if monitored, ok := service.(Monitored); ok {
			if err := monitored.Fault(); err != nil {
				faults[name] = err.Error()
			}
		}
	}
	return faults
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
	return tk, addExternalKeys(ctx, service, "", tk, now)
}

// stageExternalKeys adds keys that the named service wraps to a tenant's keys. It first checks that the present keys
// can be unwrapped, because a service may answer a request to wrap by making a deleted key anew.
func stageExternalKeys(
	ctx context.Context, ks KeyService, name, ref string, tk *internalpb.TenantKeys, now time.Time,
) error {
	service, err := ExternalNamed(ks, name)
	if err != nil {
		return err
	}
	present, err := Unlock(ctx, ks, tk, Options{})
	if err != nil {
		return err
	}
	present.Close()
	return addExternalKeys(ctx, service, ref, tk, now)
}

// addExternalKeys is addKeys for an external service; see StageKeys for ref. It creates the service's key only if that
// has never wrapped a key of the tenant. A key that was deleted must stay so: a new one of that name would open nothing.
func addExternalKeys(ctx context.Context, service External, ref string, tk *internalpb.TenantKeys, now time.Time) error {
	var used []string // oldest first
	for _, f := range tk.Former {
		if f.Service == service.Name() {
			used = append(used, f.KeyName)
		}
	}
	for _, w := range tk.Keks {
		if w.Service == service.Name() {
			used = append(used, w.KeyName)
		}
	}
	if ref == "" && len(used) > 0 {
		ref = used[len(used)-1]
	} else if ref == "" {
		ref = fmt.Sprintf("vipkv-%016x", tk.DomainId)
	}
	if !slices.Contains(used, ref) {
		if err := service.CreateKey(ctx, ref); err != nil {
			return err
		}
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

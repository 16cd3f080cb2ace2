package workload

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// Options of a workload. The zero value is valid.
type Options struct {
	// Prefix of all keys, streams and values. Two instances of a workload in one tenant need different prefixes.
	Prefix string
	// Clients is the number of clients. 0: the workload's default.
	Clients int
	// Tenant is the tenant of the operations. If it is set, all values begin with the tenant's canary (see
	// check.CanaryValue).
	Tenant string
	// Tenants lists the tenants of the two workloads that use several. The default is "a" and "b" for the workload
	// "canary", and only Tenant for the workload "messenger".
	Tenants []string
	// KeyOps is the number of operations on a key before a new key replaces it. Higher numbers make longer streams and
	// lists, and more expensive checks. 0: the workload's default.
	KeyOps int
}

// Tenants returns the tenants that a workload uses, in a fixed order. "" means operations without a tenant.
func Tenants(w Workload) []string {
	if t, ok := w.(interface{ tenants() []string }); ok {
		return t.tenants()
	}
	return []string{""}
}

// constructors returns the constructor of each workload, by name.
func constructors() map[string]func(Options) Workload {
	serializable := []history.Way{history.Batched, history.ByGets, history.ByScans}
	return map[string]func(Options) Workload{
		"bank":          newBank,
		"canary":        newCanary,
		"conversations": newChat,
		"counter":       newCounter,
		"fork":          newFork,
		"list-append":   newList("list-append", false, serializable...),
		"messenger":     newMessenger,
		"monotonic":     newMonotonic,
		"register":      newRegister,
		"set":           newSet,
		"snapshot":      newList("snapshot", false, history.Snapshot),
		"streams":       newStreams,
		"write-skew":    newList("write-skew", true, serializable...),
	}
}

// Names returns the names of all workloads, sorted.
func Names() []string { return slices.Sorted(maps.Keys(constructors())) }

// New creates the workload with this name.
func New(name string, o Options) (Workload, error) {
	if strings.ContainsAny(o.Prefix, " \n") || o.Clients < 0 || o.KeyOps < 0 {
		return nil, fmt.Errorf("workload %s: want no spaces in Prefix, and no negative numbers: %+v",
			name, o)
	}
	if create := constructors()[name]; create != nil {
		return create(o), nil
	}
	return nil, fmt.Errorf("unknown workload %q; want one of %s", name, strings.Join(Names(), ", "))
}

// NewAll creates the named workloads, or all if names is empty.
func NewAll(names []string, o Options) ([]Workload, error) {
	if len(names) == 0 {
		names = Names()
	}
	all := make([]Workload, len(names))
	for i, n := range names {
		w, err := New(n, o)
		if err != nil {
			return nil, err
		}
		all[i] = w
	}
	return all, nil
}

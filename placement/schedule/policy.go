package schedule

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// PoolLabel is the label that puts a store into a pool (see Store.Pool).
const PoolLabel = "pool"

// Labels are the keys and values that describe a store, such as zone=a.
type Labels map[string]string

// Match reports whether have contains all of l.
func (l Labels) Match(have Labels) bool {
	for key, value := range l {
		if have[key] != value {
			return false
		}
	}
	return true
}

// String returns the labels sorted by key, as in "pool=vip,zone=a".
func (l Labels) String() string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(l)) {
		pairs = append(pairs, key+"="+l[key])
	}
	return strings.Join(pairs, ",")
}

// Policy says where the ranges of a tenant belong. It is never changed in place.
type Policy struct {
	Tenant   proto.TenantID // 0 in that of the system range, and in the default one for all keys without another
	Replicas int            // the number of voters; odd
	Require  Labels         // each replica is on a store with these labels (I8)
	Leaders  Labels         // the leader is on a store with these labels, if one can lead
}

// Admits reports whether the policy allows a replica on a store, whatever the store's state.
func (p *Policy) Admits(s *Store) bool {
	return !s.Leaving && (s.Pool == "" || s.Pool == p.Require[PoolLabel]) && p.Require.Match(s.Labels)
}

// storesText names the stores that the policy admits, as the end of a phrase such as "3 stores".
func (p *Policy) storesText() string {
	if len(p.Require) == 0 {
		return ""
	}
	return " with " + p.Require.String()
}

// class stands for all policies that differ only in their tenant.
type class struct {
	Policy

	// newView sets the remaining fields. fits has an element for each of view.loads.
	fits      []fit
	preferred int // the stores that Leaders selects, and that could lead now
}

// fit is how well a store suits a class. Greater is better.
type fit uint8

const (
	excluded  fit = iota // it must not hold a replica
	admitted             // it may hold a replica
	preferred            // it should lead; without Policy.Leaders, so does each admitted store
)

// rules holds the policies in the form in which ranges look them up. A summary of a range is valid as long as the rules
// stay the same. They are replaced when a policy changes, or when a store changes its position in view.loads.
type rules struct {
	policies []*Policy // sorted by tenant
	classOf  []*class  // for each of policies
	classes  []*class  // the default first
	stores   []proto.StoreID
}

// rulesFor returns the rules of a cluster. It returns old, which may be nil, if that is still valid.
func rulesFor(old *rules, cfg *Config, c *Cluster) *rules {
	stores := make([]proto.StoreID, len(c.Stores))
	for i := range c.Stores {
		stores[i] = c.Stores[i].ID
	}
	if old != nil && slices.Equal(old.policies, c.Policies) &&
		len(old.stores) <= len(stores) && slices.Equal(old.stores, stores[:len(old.stores)]) {
		old.stores = stores
		return old
	}
	r := &rules{policies: slices.Clone(c.Policies), stores: stores,
		classes: []*class{{Policy: Policy{Replicas: cfg.Replicas}}}}
	known := map[string]*class{}
	for _, p := range c.Policies {
		key := fmt.Sprintf("%d %q %q", p.Replicas, p.Require, p.Leaders)
		if known[key] == nil {
			known[key] = &class{Policy: *p}
			r.classes = append(r.classes, known[key])
		}
		r.classOf = append(r.classOf, known[key])
	}
	return r
}

// overlapping returns the interval [first, last) of the policies whose tenants have keys in a span.
func (r *rules) overlapping(start, end []byte) (first, last int) {
	first = sort.Search(len(r.policies), func(i int) bool { return r.policies[i].Tenant >= keys.TenantOf(start) })
	last = len(r.policies)
	if len(end) > 0 {
		last = sort.Search(last, func(i int) bool {
			return bytes.Compare(keys.TenantPrefix(r.policies[i].Tenant), end) >= 0
		})
	}
	return first, max(first, last)
}

// lookup returns the index of the policy of a span, or -1 for the default policy. If the span has keys both inside and
// outside a tenant with a policy, border is a key at which it must be split, and the default applies until then.
func (r *rules) lookup(start, end []byte) (index int, border []byte) {
	first, last := r.overlapping(start, end)
	if first == last {
		return -1, nil
	}
	index = (first + last) / 2 // halving lets both sides split further at the same time
	lower, upper := keys.TenantSpan(r.policies[index].Tenant)
	if r.policies[index].Tenant == proto.SystemTenant {
		lower = nil // the system range begins before its tenant's prefix
	}
	switch {
	case bytes.Compare(start, lower) < 0:
		return -1, lower
	case len(end) == 0 || bytes.Compare(end, upper) > 0:
		return -1, upper
	}
	return index, nil
}

// rate sets how well each store suits the class.
func (c *class) rate(loads []load) {
	c.fits, c.preferred = c.fits[:0], 0
	for i := range loads {
		l, f := &loads[i], excluded
		switch {
		case !c.Admits(&l.Store):
		case !c.Leaders.Match(l.Labels):
			f = admitted
		default:
			f = preferred
			if l.available() {
				c.preferred++
			}
		}
		c.fits = append(c.fits, f)
	}
}

// fit returns how well a store suits a range. l may be nil.
func (v *view) fit(r *Range, l *load) fit {
	if l == nil {
		return excluded
	}
	return v.summary(r).class.fits[l.index]
}

// mayHold reports whether the range's policy allows a replica on a store.
func (v *view) mayHold(r *Range, l *load) bool { return v.fit(r, l) != excluded }

// wanted returns the number of voters that the range's policy asks for.
func (v *view) wanted(r *Range) int { return v.summary(r).class.Replicas }

// PolicyOf returns the policy of a span of keys, as of the last Tick. ok is false if the span crosses the border of a
// tenant with a policy, so that no range may cover it.
func (p *Planner) PolicyOf(start, end []byte) (policy *Policy, ok bool) {
	rules := p.view.rules
	index, border := rules.lookup(start, end)
	if index < 0 {
		return &rules.classes[0].Policy, border == nil
	}
	return rules.policies[index], true
}

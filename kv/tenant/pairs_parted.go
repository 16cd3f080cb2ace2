package tenant

import (
	"cmp"
	"context"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file says which records a former primary's clone has in common with the tenant. While both sites served, they may have
// given one number to different records at the same timestamp. Eras do not tell these apart if the promotion or one of the
// clones was made before the gate version.Branches.

// SharedUntil returns the timestamp up to which a clone has the same appends as the copy that serves, or 0 if that is unknown.
// source is the record of the copy from which it was made, or nil.
func SharedUntil(o *vipkvpb.TenantOrigin, source *internalpb.PairRecord) uint64 {
	switch {
	case source == nil || slices.Index(o.GetDomainIds(), source.Domain) != 0 || o.LostAfter == 0 && o.ClusterId != source.ClusterId:
		return o.GetLostAfter()
	case source.Role == superseded || source.Reason == WasSuperseded:
		return min(source.At, o.At)
	}
	return o.At // as after a forced promotion
}

// PartedAt returns SharedUntil if one tenant descends from a clone with lost writes, and the other from the copy that was
// promoted. Otherwise it returns 0.
func (r *Registry) PartedAt(ctx context.Context, a, b *internalpb.TenantRecord) (at uint64, _ error) {
	tenants, err1 := r.List(ctx)
	pairs, err2 := r.Pairs(ctx)
	sources := map[uint32]*internalpb.PairRecord{}
	for _, p := range pairs {
		sources[p.Tenant] = p
	}
	descends := func(t *internalpb.TenantRecord, domain uint64) bool {
		return t.Keys.GetDomainId() == domain || slices.Contains(t.Origin.GetDomainIds(), domain)
	}
	var lostA, lostB uint64
	for _, clone := range tenants {
		o := clone.Origin
		until := SharedUntil(o, sources[o.GetTenantId()])
		if until == 0 || until >= o.At || len(o.DomainIds) == 0 || !descends(a, o.DomainIds[0]) || !descends(b, o.DomainIds[0]) {
			continue
		}
		if descends(a, clone.Keys.GetDomainId()) {
			lostA = until
		}
		if descends(b, clone.Keys.GetDomainId()) {
			lostB = until
		}
	}
	if lostA != lostB { // otherwise both have the same branch
		at = min(cmp.Or(lostA, lostB), cmp.Or(lostB, lostA))
	}
	return at, cmp.Or(err1, err2)
}

// InDoubt returns the records of the former primaries of which PartedAt cannot tell whether one of two tenants has the lost
// writes, because it descends from a copy that is deleted.
func (r *Registry) InDoubt(ctx context.Context, a, b *internalpb.TenantRecord) (losers []*internalpb.PairRecord, _ error) {
	tenants, err1 := r.List(ctx)
	pairs, err2 := r.Pairs(ctx)
	exists := map[uint64]bool{0: true}
	for _, t := range tenants {
		exists[t.Keys.GetDomainId()] = true
	}
	// via returns the direct copy of a domain from which t descends, or 0 if t has that domain.
	via := func(t *internalpb.TenantRecord, domain uint64) (_ uint64, descends bool) {
		line := append([]uint64{0, t.Keys.GetDomainId()}, t.Origin.GetDomainIds()...)
		i := slices.Index(line[1:], domain)
		return line[max(i, 0)], i >= 0
	}
	for _, p := range pairs {
		viaA, okA := via(a, p.Domain)
		viaB, okB := via(b, p.Domain)
		if p.Reason == WasSuperseded && okA && okB && viaA != viaB && (!exists[viaA] || !exists[viaB]) {
			losers = append(losers, p)
		}
	}
	return losers, cmp.Or(err1, err2)
}

// AppendedAfter reports whether a row is of a record that was appended after a timestamp. It is false for the timestamp 0.
func AppendedAfter(row *vipkvpb.Change, at uint64) bool {
	return at != 0 && cmp.Or(row.Record.GetAppendedVersion(), row.Record.GetVersion()) > at
}

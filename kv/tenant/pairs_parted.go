package tenant

import (
	"cmp"
	"context"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file stands in for the era that a promotion lacks if it was made before the gate version.Branches.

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

// PartedAt returns SharedUntil if one tenant was cloned from a copy of the other in this cluster, and otherwise 0.
func (r *Registry) PartedAt(ctx context.Context, a, b *internalpb.TenantRecord) (uint64, error) {
	if slices.Index(a.Origin.GetDomainIds(), b.Keys.GetDomainId()) != 0 {
		a, b = b, a
	}
	source := new(internalpb.PairRecord)
	_, err := getRecord(ctx, r.cfg.KV, numbered(pairPrefix, a.Origin.GetTenantId()), source)
	if err != nil || source.Domain != b.Keys.GetDomainId() || source.ClusterId != a.Origin.GetClusterId() || a.Origin.GetKind() != "clone" {
		return 0, err
	}
	return SharedUntil(a.Origin, source), nil
}

// AppendedAfter reports whether a row is of a record that was appended after a timestamp. It is false for the timestamp 0.
func AppendedAfter(row *vipkvpb.Change, at uint64) bool {
	return at != 0 && cmp.Or(row.Record.GetAppendedVersion(), row.Record.GetVersion()) > at
}

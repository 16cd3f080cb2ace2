package tenant

import (
	"time"

	"github.com/vipkv/vipkv/proto"
)

// changedTenantsMax bounds invalidations.byTenant. When it is full, all tenants are invalidated once.
const changedTenantsMax = 1 << 17

// invalidations records what a node knows of the revision: the newest one, and which tenants it has invalidated when.
// A cached result has the revision from before its lookup. It is valid unless its tenant was invalidated later.
type invalidations struct {
	latest   revision                        // the newest revision that was read
	all      invalidation                    // the last invalidation of all tenants
	byTenant map[proto.TenantID]invalidation // each tenant's last one, if it is after all
}

// revision is a version of revisionKey.
type revision struct {
	version     uint64
	confirmedAt time.Time // start time of the latest read that returned this version
}

// invalidation is a change that has made cached results invalid.
type invalidation struct {
	version     uint64    // results of older revisions are invalid
	validFrom   uint64    // results of this revision or a newer one were valid until the change
	confirmedAt time.Time // start time of the last read that did not show the change
}

// observe takes the result of a read of revisionKey that began at the given time.
func (v *invalidations) observe(value []byte, version uint64, began time.Time) {
	before := v.latest
	if version <= before.version {
		if version == before.version && began.After(before.confirmedAt) {
			v.latest.confirmedAt = began
		}
		return
	}
	v.latest = revision{version, began}
	tenants, ok := changedSince(value, before.version)
	if !ok || len(v.byTenant)+len(tenants) > changedTenantsMax {
		v.all, v.byTenant = invalidation{version, before.version, before.confirmedAt}, nil
		return
	}
	if v.byTenant == nil {
		v.byTenant = make(map[proto.TenantID]invalidation)
	}
	for _, t := range tenants {
		if last := v.last(t); last.version != version { // a tenant may be in the list twice
			v.byTenant[t] = invalidation{version, last.version, before.confirmedAt}
		}
	}
}

// last returns the tenant's last invalidation.
func (v *invalidations) last(t proto.TenantID) invalidation {
	if i, ok := v.byTenant[t]; ok {
		return i
	}
	return v.all
}

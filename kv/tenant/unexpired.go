package tenant

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
)

// Expired credentials stay for a week, and for hours after a jump of the time, which may be wrong. Each backup and each standby
// would scan them again. So a node caches the rest of such a list, and stores a stamp, which each change of the list deletes.

const (
	// cacheFromExpired is the number of expired credentials from which a list is cached.
	cacheFromExpired = 250
	// cachedMax bounds the credentials in all cached lists.
	cachedMax = 50_000
)

func stampKey(owner proto.TenantID) string { return fmt.Sprintf("tenant/stamp/%010d", owner) }

// stampsKV is a SystemKV that deletes the stamp of each list of credentials that a Commit changes.
type stampsKV struct{ SystemKV }

// Commit implements SystemKV.
func (s stampsKV) Commit(ctx context.Context, conditions []Condition, mutations []Mutation) error {
	all, seen := slices.Clip(mutations), map[proto.TenantID]bool{}
	for _, m := range mutations {
		if !strings.HasPrefix(m.Key, credentialPrefix) {
			continue
		}
		owner, _, err := parseCredentialKey(m.Key)
		if err != nil {
			return err
		}
		if !seen[owner] && !slices.Contains(conditions, Condition{Key: idKey(owner)}) { // a new tenant has no stamp
			all, seen[owner] = append(all, Mutation{Key: stampKey(owner), Delete: true}), true
		}
	}
	return s.SystemKV.Commit(ctx, conditions, all)
}

type unexpiredList struct {
	stamp     uint64 // its version before the list was read
	expiredMs int64  // the latest expiry of those that are left out
	list      []CredentialInfo
}

type unexpiredCache struct {
	sync.Mutex
	lists map[proto.TenantID]unexpiredList
	added int // credentials, since lists was made
}

func (c *unexpiredCache) get(owner proto.TenantID) (unexpiredList, bool) {
	c.Lock()
	defer c.Unlock()
	l, ok := c.lists[owner]
	return l, ok
}

func (c *unexpiredCache) put(owner proto.TenantID, l unexpiredList) {
	c.Lock()
	defer c.Unlock()
	c.added += len(l.list) + 1
	if c.lists == nil || c.added > cachedMax {
		c.lists, c.added = map[proto.TenantID]unexpiredList{}, len(l.list)+1
	}
	c.lists[owner] = l
}

// unexpiredCredentials is Credentials without those that have expired by nowMs.
func (r *Registry) unexpiredCredentials(ctx context.Context, owner proto.TenantID, nowMs int64) (list []CredentialInfo, err error) {
	expired := func(info CredentialInfo) bool { return info.ExpiresMs != 0 && info.ExpiresMs <= nowMs }
	var next unexpiredList
	if cached, ok := r.unexpired.get(owner); ok {
		if _, next.stamp, _, err = r.cfg.KV.Get(ctx, stampKey(owner)); err != nil {
			return nil, err
		}
		if next.stamp != 0 && next.stamp == cached.stamp && cached.expiredMs <= nowMs { // the time may have been set back
			return slices.DeleteFunc(slices.Clone(cached.list), expired), nil
		}
	}
	all, err := r.Credentials(ctx, owner)
	for _, info := range all {
		if expired(info) {
			next.expiredMs = max(next.expiredMs, info.ExpiresMs)
		} else {
			list = append(list, info)
		}
	}
	// Older nodes do not delete stamps.
	if len(all)-len(list) >= cacheFromExpired && len(list) < cachedMax && r.cfg.ClusterVersion.Open(version.Guarantees) {
		if key := stampKey(owner); next.stamp == 0 {
			_ = r.cfg.KV.Commit(ctx, []Condition{{Key: key}}, []Mutation{{Key: key, Value: []byte{1}}}) // otherwise the next call scans again
		} else {
			next.list = slices.Clone(list)
		}
		r.unexpired.put(owner, next)
	}
	return list, err
}

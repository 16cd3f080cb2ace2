package route

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// location is a cached range descriptor and the last known leader.
type location struct {
	desc         *internalpb.Descriptor
	leader       proto.StoreID // 0: not known
	lastAnswerMs int64         // when the leader last answered, by MonotonicMs
	next         int           // index of the replica to try while no leader is known; wraps around
	nextTried    bool          // an attempt on the replica at index next has failed
}

// candidate returns the store to try while no leader is known, or 0 if the range has no replicas.
func (l *location) candidate() proto.StoreID {
	if len(l.desc.Replicas) == 0 {
		return 0
	}
	return proto.StoreID(l.desc.Replicas[l.next%len(l.desc.Replicas)].StoreId)
}

// locate returns the location of the route's range and the store to try. On a cache miss, locate asks the placement
// driver.
func (r *Router) locate(ctx context.Context, route mvcc.Route) (*location, proto.StoreID, error) {
	for {
		if loc, store := r.cached(route); loc != nil {
			return loc, store, nil
		}
		gap, inProgress := r.startLookup(route)
		if inProgress != nil {
			if err := r.cfg.Wait.Await(ctx, inProgress); err != nil {
				return nil, 0, fmt.Errorf("look a range up: %w", err)
			}
			continue
		}
		err := r.fillCache(ctx, route)
		r.endLookup(gap)
		if err != nil {
			return nil, 0, err
		}
		if loc, store := r.cached(route); loc != nil {
			return loc, store, nil
		}
		return nil, 0, status.Error(codes.Unavailable, "no range is known for the key")
	}
}

// Range returns the range that holds a key.
func (r *Router) Range(ctx context.Context, key []byte) (*internalpb.Descriptor, error) {
	loc, _, err := r.locate(ctx, mvcc.Route{Key: key})
	if err != nil {
		return nil, err
	}
	return loc.desc, nil
}

// startLookup lets concurrent requests share one lookup for each gap. A gap is an uncached span between two cached
// ranges. If a lookup for the route's gap is already in progress, startLookup returns a channel that is closed when
// that lookup ends. Otherwise the channel is nil, and the caller must do the lookup and then call endLookup.
//
// After a leader fails, all requests on a node may need the same route. A separate lookup for each would overload a
// newly elected placement driver.
func (r *Router) startLookup(route mvcc.Route) (gap string, inProgress <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pivot.desc.Start = route.Key
	r.cache.DescendLessOrEqual(r.pivot, func(before *location) bool {
		gap = string(before.desc.Start)
		return false
	})
	if l := r.lookups[gap]; l != nil {
		return gap, l
	}
	r.lookups[gap] = make(chan struct{})
	return gap, nil
}

func (r *Router) endLookup(gap string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.lookups[gap])
	delete(r.lookups, gap)
}

// fillCache asks the driver for the route's range and the ranges after it, and caches them.
func (r *Router) fillCache(ctx context.Context, route mvcc.Route) error {
	found, err := r.cfg.Ranges.Lookup(ctx, lookupKey(route), lookupLimit)
	if err != nil {
		return fmt.Errorf("look a range up: %w", err)
	}
	for _, f := range found {
		r.insert(f)
	}
	return nil
}

// lookupLimit is the number of ranges that a lookup asks for.
const lookupLimit = 16

// lookupKey returns the key to look up for a route. Normally that is route.Key. If route.Before is set, the route
// selects the range with the keys just below route.Key, so lookupKey returns a slightly smaller key. The exact
// predecessor of a key cannot always be constructed, so the result may fall in an earlier range. That rarely matters,
// because a lookup also returns the following ranges, up to lookupLimit.
func lookupKey(route mvcc.Route) []byte {
	key := bytes.Clone(route.Key)
	n := len(key)
	if !route.Before || n == 0 {
		return key
	}
	if key[n-1] == 0 {
		return key[:n-1]
	}
	key[n-1]--
	return append(key, bytes.Repeat([]byte{0xFF}, 24)...)
}

// cached returns the cached location of the route's range and the store to try, or nil on a miss.
func (r *Router) cached(route mvcc.Route) (*location, proto.StoreID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var loc *location
	r.pivot.desc.Start = route.Key
	r.cache.DescendLessOrEqual(r.pivot, func(l *location) bool {
		if route.Before && bytes.Equal(l.desc.Start, route.Key) {
			return true // go on to the range before it
		}
		toEnd := bytes.Compare(route.Key, l.desc.End)
		if len(l.desc.End) == 0 || toEnd < 0 || toEnd == 0 && route.Before {
			loc = l
		}
		return false
	})
	r.pivot.desc.Start = nil // the key may be part of a large request
	if loc == nil {
		return nil, 0
	}
	if loc.leader != 0 {
		return loc, loc.leader
	}
	store := loc.candidate()
	if store == 0 {
		return nil, 0
	}
	return loc, store
}

// insert caches a location that a lookup returned. An older descriptor never replaces a newer one.
func (r *Router) insert(f *internalpb.RangeLocation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := &location{desc: f.Desc, leader: proto.StoreID(f.LeaderStore)}
	var overlaps []*location
	visit := func(l *location) bool {
		if len(n.desc.End) > 0 && bytes.Compare(l.desc.Start, n.desc.End) >= 0 {
			return false
		}
		if len(l.desc.End) == 0 || bytes.Compare(n.desc.Start, l.desc.End) < 0 {
			overlaps = append(overlaps, l)
		}
		return true
	}
	r.cache.DescendLessOrEqual(n, func(l *location) bool { visit(l); return false })
	r.cache.AscendGreaterOrEqual(n, func(l *location) bool {
		if len(overlaps) > 0 && overlaps[len(overlaps)-1] == l {
			return true
		}
		return visit(l)
	})
	for _, l := range overlaps {
		if newer(l.desc, n.desc) {
			return
		}
	}
	for _, l := range overlaps {
		r.cache.Delete(l)
	}
	if r.cache.Len() >= r.cfg.CacheMax {
		r.cache.Clear(false)
	}
	r.cache.ReplaceOrInsert(n)
}

// newer reports whether descriptor a supersedes b, because a has seen more splits, or is a later configuration of the
// same range.
func newer(a, b *internalpb.Descriptor) bool {
	if a.Epoch.Version != b.Epoch.Version {
		return a.Epoch.Version > b.Epoch.Version
	}
	return a.RangeId == b.RangeId && a.Epoch.Conf > b.Epoch.Conf
}

// confirmLeader records that the store has answered as the range's leader.
func (r *Router) confirmLeader(loc *location, store proto.StoreID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	loc.leader, loc.lastAnswerMs = store, r.cfg.MonotonicMs()
}

// LeaderChanged records that this node's replica of a range has a new leader. It cancels the range's attempts in flight
// on all remote stores except the new leader's, because the old leader may be stopped or cut off and never answer.
func (r *Router) LeaderChanged(d *internalpb.Descriptor, leader proto.StoreID) {
	r.mu.Lock()
	if loc, ok := r.cache.Get(&location{desc: d}); ok && loc.desc.RangeId == d.RangeId {
		loc.leader = leader
	}
	r.mu.Unlock()
	r.remote.CancelIf(func(on attemptTarget) bool {
		return on.id == proto.RangeID(d.RangeId) && on.store != leader
	})
}

// tryElsewhere records that an attempt did not find the leader on triedStore. The next attempt goes to leaderHint or,
// if that is 0, to the next replica. Once all replicas have been tried, tryElsewhere evicts the location, so that it is
// looked up again.
func (r *Router) tryElsewhere(loc *location, triedStore, leaderHint proto.StoreID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if loc.leader != triedStore && loc.leader != 0 {
		return // another request has found a newer leader
	}
	if loc.leader == 0 && loc.candidate() != triedStore {
		return // another request has already moved on to the next replica
	}
	loc.leader = 0
	loc.nextTried = loc.nextTried || loc.candidate() == triedStore
	if leaderHint != 0 && leaderHint != triedStore {
		loc.leader = leaderHint
		return
	}
	if !loc.nextTried && len(loc.desc.Replicas) > 0 {
		return // the cached leader has failed; try the current candidate before moving on
	}
	loc.next, loc.nextTried = loc.next+1, false
	if loc.next%max(len(loc.desc.Replicas), 1) == 0 {
		r.removeLocked(loc)
	}
}

// evict removes a location from the cache, so that the range is looked up again.
func (r *Router) evict(loc *location) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removeLocked(loc)
}

// removeLocked removes a location, unless a newer lookup has already replaced it in the cache.
func (r *Router) removeLocked(loc *location) {
	if current, ok := r.cache.Get(loc); ok && current == loc {
		r.cache.Delete(loc)
	}
}

// The default and the maximum number of ranges in an answer to Locate.
const (
	routesDefault = 100
	routesMax     = 1000
)

// Routes answers a client's Locate request. It returns the ranges of the requested span, clipped to the keys of the
// caller's tenant (I4).
func (r *Router) Routes(
	ctx context.Context, p authz.Principal, req *vipkvpb.LocateRequest,
) ([]*vipkvpb.RangeRoute, error) {
	if len(req.End) > 0 && bytes.Compare(req.Start, req.End) > 0 {
		return nil, rpcerr.Invalid("end", "is before start")
	}
	first := append(keys.TenantPrefix(p.Tenant()), req.Start...)
	limit := min(int(cmp.Or(req.Limit, routesDefault)), routesMax)
	found, err := r.cfg.Ranges.Lookup(ctx, first, limit)
	if err != nil {
		return nil, fmt.Errorf("look ranges up: %w", err)
	}
	var out []*vipkvpb.RangeRoute
	for _, f := range found {
		r.insert(f)
		start, end, ok := p.Clip(f.Desc.Start, f.Desc.End)
		if !ok || len(req.End) > 0 && bytes.Compare(start, req.End) >= 0 {
			continue
		}
		to := &vipkvpb.RangeRoute{RangeId: f.Desc.RangeId, EpochVersion: f.Desc.Epoch.Version,
			Start: start, End: end,
			LeaderEndpoint: r.cfg.Ranges.Endpoint(proto.StoreID(f.LeaderStore))}
		for _, rep := range f.Desc.Replicas {
			if e := r.cfg.Ranges.Endpoint(proto.StoreID(rep.StoreId)); e != "" {
				to.ReplicaEndpoints = append(to.ReplicaEndpoints, e)
			}
		}
		out = append(out, to)
	}
	return out, nil
}

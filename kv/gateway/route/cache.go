package route

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// location is a cached range descriptor and the last known leader.
type location struct {
	desc         *internalpb.Descriptor
	leaderID     atomic.Uint64 // 0: not known; changed under Router.mu
	lastAnswerMs atomic.Int64  // when the leader last answered, on the clock Config.MonotonicMs
	// candidateIndex, modulo the number of replicas, selects the replica to try while no leader is known.
	candidateIndex  int
	candidateFailed bool // an attempt on the current candidate has failed; see tryElsewhere
	// lookedUpFor is the tenant whose Locate brought the location, at lookedUpMs; 0: none did. Neither changes.
	lookedUpFor proto.TenantID
	lookedUpMs  int64
}

// cacheItem is a location in the cache, or without one a key to search for.
type cacheItem struct {
	start []byte
	*location
}

func (l *location) item() cacheItem               { return cacheItem{l.desc.Start, l} }
func (l *location) leader() proto.StoreID         { return proto.StoreID(l.leaderID.Load()) }
func (l *location) setLeader(store proto.StoreID) { l.leaderID.Store(uint64(store)) }

// candidate returns the store to try while no leader is known, or 0 if the range has no replicas.
func (l *location) candidate() proto.StoreID {
	if len(l.desc.Replicas) == 0 {
		return 0
	}
	return proto.StoreID(l.desc.Replicas[l.candidateIndex%len(l.desc.Replicas)].StoreId)
}

// errNoRange means that the placement driver has a gap at the key, as when only one side of a split has reported.
func errNoRange() error { return status.Error(codes.Unavailable, "no range is known for the key") }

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
				return nil, 0, fmt.Errorf("look up the key's range: %w", err)
			}
			continue
		}
		var err error
		if loc, _ := r.cached(route); loc == nil { // another lookup may have ended since the miss
			err = r.fillCache(ctx, route)
		}
		r.endLookup(gap)
		if err != nil {
			return nil, 0, err
		}
		if loc, store := r.cached(route); loc != nil {
			return loc, store, nil
		}
		return nil, 0, errNoRange()
	}
}

// Range returns the descriptor of the range that holds key. The descriptor may come from the cache, and so may be
// stale. After a split, the placement driver may not know both halves yet. Range then waits, at most for Config.Timeout.
func (r *Router) Range(ctx context.Context, key []byte) (*internalpb.Descriptor, error) {
	loc, _, err := r.locate(ctx, mvcc.Route{Key: key})
	if status.Code(err) == codes.Unavailable {
		ctx, cancel := wait.EnsureTimeout(ctx, r.cfg.Wait, r.cfg.Timeout)
		defer cancel()
		for pauses := r.newBackoff(); status.Code(err) == codes.Unavailable; {
			if r.cfg.Wait.Sleep(ctx, pauses.after(err)) != nil {
				break
			}
			loc, _, err = r.locate(ctx, mvcc.Route{Key: key})
		}
	}
	if err != nil {
		return nil, err
	}
	return loc.desc, nil
}

// startLookup lets concurrent requests share one lookup for each gap. A gap is an uncached span between two cached
// ranges. If a lookup for the route's gap is already in progress, startLookup returns a channel that is closed when
// that lookup ends. Otherwise the channel is nil, and the caller must do the lookup and then call endLookup.
//
// After a leader fails, all requests on a node may miss the cache for the same range at once. A separate lookup for
// each request could overload the placement driver, which may itself have just failed over.
func (r *Router) startLookup(route mvcc.Route) (gap string, inProgress <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cache.DescendLessOrEqual(cacheItem{start: route.Key}, func(before cacheItem) bool {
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

// fillCache asks the placement driver for the route's range and the ranges after it, and caches them.
func (r *Router) fillCache(ctx context.Context, route mvcc.Route) error {
	found, err := r.cfg.Ranges.Lookup(ctx, lookupKey(route), lookupLimit)
	if err != nil {
		return fmt.Errorf("look up the key's range: %w", err)
	}
	r.insert(found...)
	return nil
}

// lookupLimit is the number of ranges that a lookup asks for.
const lookupLimit = 16

// lookupKey returns the key to look up for a route: route.Key, or a slightly smaller key if route.Before is set.
//
// If route.Key ends in a zero byte, removing that byte gives the exact predecessor. Other keys have no exact
// predecessor, so lookupKey decrements the last byte and pads the key with 0xFF bytes. The padded key may lie in an
// earlier range than the wanted one. This rarely matters, because a lookup also returns the following ranges, up to
// lookupLimit.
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
	var loc *location
	r.published.Load().DescendLessOrEqual(cacheItem{start: route.Key}, func(l cacheItem) bool {
		if route.Before && bytes.Equal(l.desc.Start, route.Key) {
			return true // the route selects the previous range, which ends at the key
		}
		cmpEnd := bytes.Compare(route.Key, l.desc.End)
		if len(l.desc.End) == 0 || cmpEnd < 0 || cmpEnd == 0 && route.Before {
			loc = l.location
		}
		return false
	})
	if loc == nil {
		return nil, 0
	}
	if leader := loc.leader(); leader != 0 {
		return loc, leader
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	store := cmp.Or(loc.leader(), loc.candidate())
	if store == 0 {
		return nil, 0
	}
	return loc, store
}

// insert caches the locations that a lookup returned.
func (r *Router) insert(found ...*internalpb.RangeLocation) { r.insertFor(0, 0, found) }

// insertFor is insert with values for location.lookedUpFor and lookedUpMs.
func (r *Router) insertFor(t proto.TenantID, nowMs int64, found []*internalpb.RangeLocation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range found {
		loc := &location{desc: f.Desc, lookedUpFor: t, lookedUpMs: nowMs}
		loc.setLeader(proto.StoreID(f.LeaderStore))
		r.insertLocked(loc)
	}
	r.published.Store(r.cache.Clone())
}

// insertLocked caches a location, and removes the cached locations that overlap it. If one of those has a newer descriptor, it
// changes nothing (I3).
func (r *Router) insertLocked(added *location) {
	var overlaps []*location
	// visit adds l to overlaps if it overlaps the new range. It returns false if l lies beyond the new range.
	visit := func(l *location) bool {
		if len(added.desc.End) > 0 && bytes.Compare(l.desc.Start, added.desc.End) >= 0 {
			return false
		}
		if len(l.desc.End) == 0 || bytes.Compare(added.desc.Start, l.desc.End) < 0 {
			overlaps = append(overlaps, l)
		}
		return true
	}
	r.cache.DescendLessOrEqual(added.item(), func(l cacheItem) bool { visit(l.location); return false })
	r.cache.AscendGreaterOrEqual(added.item(), func(l cacheItem) bool {
		if len(overlaps) > 0 && overlaps[len(overlaps)-1] == l.location {
			return true // l has the same start key as the new range, so it was visited above
		}
		return visit(l.location)
	})
	for _, l := range overlaps {
		if newer(l.desc, added.desc) {
			return
		}
	}
	for _, l := range overlaps {
		r.cache.Delete(l.item())
	}
	if r.cache.Len() >= r.cfg.CacheMax {
		r.cache.Clear(false)
	}
	r.cache.ReplaceOrInsert(added.item())
}

// newer reports whether descriptor a supersedes the overlapping descriptor b. It compares Epoch.Version, which grows
// with each split or merge. If the versions are equal and the range is the same, it compares Epoch.Conf, which grows
// with each change of the replicas.
func newer(a, b *internalpb.Descriptor) bool {
	if a.Epoch.Version != b.Epoch.Version {
		return a.Epoch.Version > b.Epoch.Version
	}
	return a.RangeId == b.RangeId && a.Epoch.Conf > b.Epoch.Conf
}

// confirmLeader records that the store has answered as the range's leader.
func (r *Router) confirmLeader(loc *location, store proto.StoreID) {
	if now := r.cfg.MonotonicMs(); now > loc.lastAnswerMs.Load() { // most commands write nothing that other processors read
		loc.lastAnswerMs.Store(now)
	}
	if loc.leader() != store {
		r.mu.Lock()
		defer r.mu.Unlock()
		loc.setLeader(store)
	}
}

// LeaderChanged records a range's new leader in the cache. Call it when this node's replica learns of the new leader.
// It also cancels the pending attempts that this router has sent to the range's other remote replicas. The old leader
// may be stopped or cut off, so these attempts might never get an answer.
func (r *Router) LeaderChanged(d *internalpb.Descriptor, leader proto.StoreID) {
	r.mu.Lock()
	if loc, ok := r.cache.Get(cacheItem{start: d.Start}); ok && loc.desc.RangeId == d.RangeId {
		loc.setLeader(leader)
	}
	r.mu.Unlock()
	r.remote.CancelIf(func(target attemptTarget) bool {
		return target.rangeID == proto.RangeID(d.RangeId) && target.store != leader
	})
}

// LeaderEndpoint returns the client address of the probable leader of the range that holds key, or "" if none is known.
func (r *Router) LeaderEndpoint(ctx context.Context, key []byte) string {
	loc, _, err := r.locate(ctx, mvcc.Route{Key: key})
	if err != nil {
		return ""
	}
	return r.cfg.Ranges.Endpoint(loc.leader())
}

// Leads reports whether the cache has this node as the leader of the range that holds key.
func (r *Router) Leads(key []byte) bool {
	loc, _ := r.cached(mvcc.Route{Key: key})
	return loc != nil && loc.leader() == r.cfg.Self
}

// NoteLed records that this node leads a range. Without it, Leads knows only the ranges that the node's own clients use.
func (r *Router) NoteLed(d *internalpb.Descriptor) {
	switch loc, _ := r.cached(mvcc.Route{Key: d.Start}); {
	case loc == nil || newer(d, loc.desc):
		r.insert(&internalpb.RangeLocation{Desc: d, LeaderStore: uint64(r.cfg.Self)})
	case !newer(loc.desc, d):
		r.confirmLeader(loc, r.cfg.Self)
	}
}

// tryElsewhere records that an attempt did not find the leader on triedStore. The next attempt goes to leaderHint or,
// if that is 0, to the next replica. Once all replicas have been tried, tryElsewhere evicts the location, so that it is
// looked up again.
func (r *Router) tryElsewhere(loc *location, triedStore, leaderHint proto.StoreID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if loc.leader() != triedStore && loc.leader() != 0 {
		return // another request has found a newer leader
	}
	if loc.leader() == 0 && loc.candidate() != triedStore {
		return // another request has already moved on to the next replica
	}
	loc.setLeader(0)
	// Record the candidate's failure before following a hint. If the hinted store fails too, the next attempt then
	// skips this candidate.
	loc.candidateFailed = loc.candidateFailed || loc.candidate() == triedStore
	if leaderHint != 0 && leaderHint != triedStore {
		loc.setLeader(leaderHint)
		return
	}
	if !loc.candidateFailed && len(loc.desc.Replicas) > 0 {
		return // triedStore was the cached leader, and the candidate has not been tried yet
	}
	loc.candidateIndex, loc.candidateFailed = loc.candidateIndex+1, false
	if loc.candidateIndex%max(len(loc.desc.Replicas), 1) == 0 {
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
	if current, ok := r.cache.Get(loc.item()); ok && current.location == loc {
		r.cache.Delete(current)
		r.published.Store(r.cache.Clone())
	}
}

// The default and the maximum number of ranges that Routes returns.
const (
	routesDefault = 100
	routesMax     = 1000
)

// sharedLookupMs is how long the lookup of one tenant also answers for the others in its range.
const sharedLookupMs = 100

// lookUpFor returns the ranges from a tenant's key on. It asks the driver, unless another tenant has just done so and
// got a range that holds all of this one. So a back end that calls for thousands of tenants causes few lookups.
func (r *Router) lookUpFor(
	ctx context.Context, t proto.TenantID, first []byte, limit int,
) ([]*internalpb.RangeLocation, error) {
	now := r.cfg.MonotonicMs()
	if loc, _ := r.cached(mvcc.Route{Key: first}); loc != nil && loc.lookedUpFor != t && loc.lookedUpMs != 0 &&
		now-loc.lookedUpMs < sharedLookupMs && (len(loc.desc.End) == 0 || keys.TenantOf(loc.desc.End) > t) {
		if leader := loc.leader(); leader != 0 {
			return []*internalpb.RangeLocation{{Desc: loc.desc, LeaderStore: uint64(leader)}}, nil
		}
	}
	found, err := r.cfg.Ranges.Lookup(ctx, first, limit)
	r.insertFor(t, now, found)
	return found, err
}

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
	found, err := r.lookUpFor(ctx, p.Tenant(), first, limit)
	if err != nil {
		return nil, fmt.Errorf("look up ranges: %w", err)
	}
	var out []*vipkvpb.RangeRoute
	for _, f := range found {
		start, end, ok := p.Clip(f.Desc.Start, f.Desc.End)
		if !ok || len(req.End) > 0 && bytes.Compare(start, req.End) >= 0 {
			continue
		}
		route := &vipkvpb.RangeRoute{RangeId: f.Desc.RangeId, EpochVersion: f.Desc.Epoch.Version,
			Start: start, End: end,
			LeaderEndpoint: r.cfg.Ranges.Endpoint(proto.StoreID(f.LeaderStore))}
		for _, rep := range f.Desc.Replicas {
			if e := r.cfg.Ranges.Endpoint(proto.StoreID(rep.StoreId)); e != "" {
				route.ReplicaEndpoints = append(route.ReplicaEndpoints, e)
			}
		}
		out = append(out, route)
	}
	return out, nil
}

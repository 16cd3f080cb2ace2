package client

import (
	"hash/maphash"
	"sync"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// recentCredentials is the number of credentials whose routes are certainly kept. Up to twice as many may be.
const recentCredentials = 1 << 16

// sharedRoutes saves the clients from WithCredential most of their Locate calls. It keeps the routes of a credential for
// its next client. And since many small tenants lie in one range, it lets one tenant's Locate refresh the routes of all.
type sharedRoutes struct {
	seed maphash.Seed

	mu struct { // never held across I/O
		sync.Mutex
		// recent and older hold the caches by the hash of their credential. When recent is full, it replaces older. A
		// collision is harmless, because routes are only hints (I4).
		recent, older map[uint64]*routeCache
		ranges        map[uint64]route // the newest route to each range, without bounds, by range id
	}
}

func newSharedRoutes() *sharedRoutes {
	s := &sharedRoutes{seed: maphash.MakeSeed()}
	s.mu.recent, s.mu.ranges = map[uint64]*routeCache{}, map[uint64]route{}
	return s
}

// of returns the route cache of a credential.
func (s *sharedRoutes) of(credential string) *routeCache {
	hash := maphash.String(s.seed, credential)
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.mu.recent[hash]
	if c != nil {
		return c
	}
	if c = s.mu.older[hash]; c == nil {
		c = newRouteCache()
	}
	if len(s.mu.recent) >= recentCredentials {
		s.mu.older, s.mu.recent = s.mu.recent, map[uint64]*routeCache{}
	}
	s.mu.recent[hash] = c
	return c
}

// learn records the leaders and replicas in the answer to a Locate.
func (s *sharedRoutes) learn(ranges []*vipkvpb.RangeRoute, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.ranges)+len(ranges) > routesMax {
		clear(s.mu.ranges)
	}
	for _, r := range ranges[:min(len(ranges), routesMax)] {
		s.mu.ranges[r.RangeId] = route{rangeID: r.RangeId, version: r.EpochVersion,
			leader: r.LeaderEndpoint, replicas: r.ReplicaEndpoints, learnedAt: now}
	}
}

// renew returns a fresh copy of a route that is merely old, if another client has since located the same version of its
// range. Otherwise it returns nil. A route whose leader has failed is not renewed, because the news may be older than
// the failure.
func (s *sharedRoutes) renew(old *route, now time.Time) *route {
	if old == nil || old.leader == "" || old.fresh(now) {
		return nil
	}
	s.mu.Lock()
	r := s.mu.ranges[old.rangeID]
	s.mu.Unlock()
	if r.version != old.version || !r.fresh(now) {
		return nil
	}
	if len(old.replicas) > 0 && !old.has(r.leader) { // it may be a range of the other site
		return nil
	}
	r.start, r.end, r.settled = old.start, old.end, r.confirms(old)
	return &r
}

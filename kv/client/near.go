package client

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// nearness knows how near the nodes are to the client, so that follower reads go to the nearest replica. It is nil for a
// client without Options.Locality.
type nearness struct {
	here map[string]string

	mu         sync.Mutex
	byEndpoint map[string]int // see locality.Nearness; 0 for an unknown endpoint
}

// newNearness checks Options.Locality.
func newNearness(labels map[string]string) (*nearness, error) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if !slices.Contains(locality.Levels(), key) {
			return nil, rpcerr.Invalid("locality", fmt.Sprintf("has the key %q, which is none of %s",
				key, strings.Join(locality.Levels(), ", ")))
		}
	}
	if here := locality.Of(labels); len(here) > 0 {
		return &nearness{here: here, byEndpoint: map[string]int{}}, nil
	}
	return nil, nil
}

// learn records the localities in the answer to a Locate.
func (n *nearness) learn(nodes []*vipkvpb.EndpointLocality) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.byEndpoint)+len(nodes) > routesMax {
		clear(n.byEndpoint)
	}
	for _, node := range nodes {
		n.byEndpoint[node.Endpoint] = locality.Nearness(n.here, node.Labels)
	}
}

// nearestFirst sorts endpoints in place, and returns them. Those that are equally near keep their order.
func (n *nearness) nearestFirst(endpoints []string) []string {
	if n == nil {
		return endpoints
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	slices.SortStableFunc(endpoints, func(a, b string) int { return cmp.Compare(n.byEndpoint[b], n.byEndpoint[a]) })
	return endpoints
}

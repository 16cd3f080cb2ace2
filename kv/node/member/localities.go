package member

import (
	"github.com/vipkv/vipkv/proto/locality"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Localities returns where the replicas of some routes are. Tenants see the answer, so it has only the labels that name
// failure domains.
func (p *Peers) Localities(routes []*vipkvpb.RangeRoute) (out []*vipkvpb.EndpointLocality) {
	labels := map[string]map[string]string{}
	for _, n := range p.known() { // of two nodes with one address, the newer comes last
		labels[n.ClientAddress] = n.Locality
	}
	listed := map[string]bool{}
	for _, r := range routes {
		for _, endpoint := range r.ReplicaEndpoints {
			if !listed[endpoint] {
				listed[endpoint] = true
				out = append(out, &vipkvpb.EndpointLocality{Endpoint: endpoint, Labels: locality.Of(labels[endpoint])})
			}
		}
	}
	return out
}

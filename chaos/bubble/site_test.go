package bubble_test

import (
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// site is a cluster that ends with its test.
type site struct {
	*bubble.Cluster
	t     *testing.T
	admin *client.Admin
}

func asSite(t *testing.T, c *bubble.Cluster) *site {
	bubbletest.CloseAtEnd(t, c)
	return &site{c, t, sure(c.Admin(t.Context()))(t)}
}

// pairWithNeighbor pairs a cluster, as east, with a new one of one node.
func pairWithNeighbor(t *testing.T, c *bubble.Cluster, admin *client.Admin) (east, west sites.Site, neighbor *bubble.Cluster) {
	neighbor = sure(c.NewNeighbor())(t)
	sure(neighbor.Add())(t)
	east, west = sites.Site{Name: "east", Admin: admin}, sites.Site{Name: "west", Admin: asSite(t, neighbor).admin}
	must(t, sites.Pair(t.Context(), east, west))
	return east, west, neighbor
}

func addStandby(t *testing.T, admin *client.Admin, tenants *vipkvpb.TenantChoice) error {
	return errorOf(admin.AddStandby(t.Context(), &vipkvpb.AddStandbyRequest{Tenants: tenants}))
}

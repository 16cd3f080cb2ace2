package twosites

import (
	"context"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	binary = flag.String("vipkv", "", "the path of vipkv; without it, the tests are skipped")
	delay  = flag.Duration("delay", 50*time.Millisecond, "between the sites, in each direction")
)

// patience bounds each wait.
const patience = 3 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func until(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) || t.Failed() {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// site is one cluster.
type site struct {
	*proc.Cluster
	link  sites.Site
	admin *client.Admin
	relay *proctest.Relay
	cli   proctest.CLI
}

func newSite(t *testing.T, name string, o proc.Options) *site {
	s := &site{Cluster: proctest.NewCluster(t, o), relay: proctest.NewRelay(t, *delay)}
	var err error
	s.admin, err = s.Admin(t.Context())
	must(t, err)
	s.cli = proctest.CLI{T: t, Binary: o.Binary, Endpoints: s.Endpoints(), Credential: "@" + s.AdminFile, Timeout: patience}
	s.link = sites.Site{Name: name, Admin: s.admin}
	for n := range s.Len() {
		s.link.Addresses = append(s.link.Addresses, s.relay.Listen(t, s.Peer(n+1)))
	}
	return s
}

// newPair starts two clusters, and pairs them.
func newPair(t *testing.T, nodes int, set ...string) (east, west *site) {
	east = newSite(t, "east", proc.Options{Binary: *binary, Nodes: nodes, Set: set})
	west = newSite(t, "west", proc.Options{Binary: *binary, Nodes: nodes, Set: set, Keyfile: east.Keyfile()})
	must(t, sites.Pair(t.Context(), east.link, west.link))
	return east, west
}

// add gives tenants of the site a standby, and waits for the first copies.
func (s *site) add(t *testing.T, tenants *vipkvpb.TenantChoice) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	added, err := s.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: tenants})
	must(t, err)
	must(t, sites.Await(ctx, s.admin, sites.Names(added), sites.Following))
}

// awaitPosition waits until the site has all writes of its peer up to a timestamp.
func (s *site) awaitPosition(t *testing.T, at uint64) {
	until(t, "the standby has caught up", func() bool {
		status, err := s.admin.StandbyStatus(t.Context(), "")
		must(t, err)
		return !slices.ContainsFunc(status.Tenants, func(p *vipkvpb.PairedTenant) bool { return p.Position < at })
	})
}

// open returns a client with the endpoints of the sites.
func open(t *testing.T, credential string, all ...*site) *client.Client {
	o := client.Options{Credential: credential, Timeout: patience}
	for _, s := range all {
		o.Endpoints = append(o.Endpoints, s.Endpoints()...)
	}
	c, err := client.Open(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func now(t *testing.T, c *client.Client) uint64 {
	at, err := c.Begin(t.Context())
	must(t, err)
	return at
}

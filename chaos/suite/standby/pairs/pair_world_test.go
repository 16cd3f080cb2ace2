package pairs_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pairSite is one cluster of a pair.
type pairSite struct {
	*bubble.Cluster
	t     *testing.T
	name  string
	admin *client.Admin
}

// paired is two clusters with 50 ms between them. East has the tenant bank, with the key k.
type paired struct {
	t          *testing.T
	east, west *pairSite
	credential string
	bank       *client.Client // knows both clusters
}

const notPrimary = "not the tenant's primary"

func asPairSite(t *testing.T, name string, c *bubble.Cluster) *pairSite {
	bubbletest.CloseAtEnd(t, c)
	return &pairSite{c, t, name, sure(c.Admin(t.Context()))(t)}
}

// newPaired pairs two clusters, and waits for the first copy of bank. amend changes the options of a cluster.
func newPaired(t *testing.T, nodes int, amend ...func(name string, o *bubble.Options)) *paired {
	start := func(name string, neighbor *bubble.Cluster) *pairSite {
		o := options(t)
		o.Neighbor = neighbor
		for _, f := range amend {
			f(name, &o)
		}
		return asPairSite(t, name, sure(bubble.New(t.Context(), nodes, o))(t))
	}
	p := &paired{t: t, east: start("east", nil)}
	p.west = start("west", p.east.Cluster)
	p.between(func(from, to string) { p.east.Net.Delay(from, to, 25*time.Millisecond) })
	p.credential = sure(p.east.NewTenant(t.Context(), "bank"))(t)
	sure(sure(p.east.Open(p.credential))(t).Put(t.Context(), []byte("k"), []byte("first"), client.PutOptions{}))(t)
	for range 2 {
		must(t, p.east.pair(p.west))
		must(t, p.east.add("bank"))
	}
	p.settle(p.east, p.west)
	o := p.east.ClientOptions()
	o.Credential, o.Endpoints = p.credential, append(o.Endpoints, p.west.ClientOptions().Endpoints...)
	p.bank = sure(client.Open(t.Context(), o))(t)
	t.Cleanup(func() { must(t, p.bank.Close()) })
	return p
}

func (p *paired) between(f func(from, to string)) {
	for e := 1; e <= p.east.Len(); e++ {
		for w := 1; w <= p.west.Len(); w++ {
			f(p.east.Addr(e), p.west.Addr(w))
			f(p.west.Addr(w), p.east.Addr(e))
		}
	}
}

// cut lets the standby catch up, and then cuts the link.
func (p *paired) cut() {
	time.Sleep(2 * time.Second)
	p.between(p.east.Net.Cut)
}

func (p *paired) heal() { p.between(p.east.Net.Heal) }

func (p *paired) put(key, value string) {
	p.t.Helper()
	sure(p.bank.Put(p.t.Context(), []byte(key), []byte(value), client.PutOptions{}))(p.t)
}

// settle waits until bank follows in the given direction, and compares the copies.
func (p *paired) settle(primary, standby *pairSite) {
	p.t.Helper()
	primary.await("bank", "primary following;")
	standby.await("bank", "standby following;")
	if v := sure(sites.Verify(p.t.Context(), standby.admin, "bank", nil))(p.t); len(v.Differences) > 0 {
		p.t.Fatalf("the copies differ: %+v", v)
	}
}

// choice stands for all tenants if the name is empty.
func choice(name string) *vipkvpb.TenantChoice {
	return &vipkvpb.TenantChoice{Name: name, All: name == ""}
}

func (s *pairSite) pair(other *pairSite) error {
	return sites.Pair(s.t.Context(), sites.Site{Name: s.name, Admin: s.admin}, sites.Site{Name: other.name, Admin: other.admin})
}

func (s *pairSite) add(name string) error {
	return errorOf(s.admin.AddStandby(s.t.Context(), &vipkvpb.AddStandbyRequest{Tenants: choice(name)}))
}

func (s *pairSite) switchHere(name string) error {
	return errorOf(s.admin.SwitchStandby(s.t.Context(), &vipkvpb.SwitchStandbyRequest{Tenants: choice(name)}))
}

func (s *pairSite) promote(name string) error {
	return errorOf(s.admin.PromoteStandby(s.t.Context(), &vipkvpb.PromoteStandbyRequest{Tenants: choice(name), AcceptLoss: true}))
}

func (s *pairSite) rejoin(name string, discard bool) error {
	return errorOf(s.admin.RejoinStandby(s.t.Context(), &vipkvpb.RejoinStandbyRequest{Tenants: choice(name), Discard: discard}))
}

func (s *pairSite) remove(name string, force bool) error {
	return errorOf(s.admin.RemoveStandby(s.t.Context(), &vipkvpb.RemoveStandbyRequest{Tenants: choice(name), Force: force}))
}

// until waits until describe returns a text that contains want.
func (s *pairSite) until(want string, describe func() string) {
	s.t.Helper()
	bubbletest.Until(s.t, s.name, want, describe)
}

// await waits until a tenant's "ROLE STATE: PROBLEM", or "ROLE STATE;" if it has no problem, contains a text.
func (s *pairSite) await(name, want string) *vipkvpb.PairedTenant {
	s.t.Helper()
	return bubbletest.AwaitPaired(s.t, sites.Site{Name: s.name, Admin: s.admin}, name, want)
}

func (s *pairSite) awaitProblem(want string) {
	s.t.Helper()
	s.until(want, func() string { return strings.Join(sure(s.admin.Status(s.t.Context()))(s.t).Problems, "\n") })
}

// read requires that the value of k in this cluster, or the error, contains a text.
func (s *pairSite) read(credential, want string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	item, err := sure(s.Open(credential))(s.t).Get(ctx, []byte("k"))
	if err == nil {
		err = errors.New(string(item.Value))
	}
	fails(s.t, err, want)
}

func (s *pairSite) powerOff() {
	for n := 1; n <= s.Len(); n++ {
		s.PowerLoss(n)
	}
}

func (s *pairSite) powerOn() {
	for n := 1; n <= s.Len(); n++ {
		must(s.t, s.Start(n))
	}
}

func writerOf(prefix string) *vipkvpb.Role {
	return &vipkvpb.Role{Name: "user", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_WRITE, Prefix: []byte(prefix)}}}
}

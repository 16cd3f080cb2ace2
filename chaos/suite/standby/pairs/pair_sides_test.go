package pairs_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// consume runs a consumer that appends each changed key under in/ to a stream. The result waits for the stream's content.
func (p *paired) consume() (expect func(keys string)) {
	ctx, ended := p.t.Context(), make(chan error, 1)
	go func() {
		ended <- p.bank.Consume(ctx, client.KeyPrefix([]byte("in/")), client.ConsumeOptions{Cursor: []byte("cursor"), InitialState: true},
			func(tx *client.Tx, changes []client.Change) error {
				for _, c := range changes {
					tx.Append("seen", client.Record{Body: c.Key[len("in/"):]})
				}
				return nil
			})
	}()
	return func(keys string) {
		p.t.Helper()
		p.east.until("["+keys+"]", func() (seen string) {
			if len(ended) > 0 {
				p.t.Fatalf("the consumer has ended: %v", <-ended)
			}
			page, _ := p.bank.Read(ctx, "seen", client.ReadOptions{})
			for _, r := range page.Records {
				seen += string(r.Body)
			}
			return "[" + seen + "]"
		})
	}
}

// tokens takes a watch's and a sync's token. The results continue from them.
func (p *paired) tokens() (changes func() (client.Batch, error), sync func() (client.InboxPage, error)) {
	ctx, target := p.t.Context(), client.KeyPrefix([]byte("in/"))
	sure(p.bank.SetMembers(ctx, "chat", client.MemberChanges{Set: []client.Member{{User: "ann"}}, Record: &client.Record{Body: []byte("hello")}}))(p.t)
	var o client.ChangesOptions
	o.Token = sure(p.bank.Changes(ctx, target, o))(p.t).Token
	since := sure(p.bank.InboxPage(ctx, "ann", client.InboxOptions{Sync: true}))(p.t).Token
	return func() (client.Batch, error) { return p.bank.Changes(ctx, target, o) },
		func() (client.InboxPage, error) {
			return p.bank.InboxPage(ctx, "ann", client.InboxOptions{Sync: true, Since: since})
		}
}

func TestPairSwitchKeepsCredentialsAndPositions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx, owner := newPaired(t, 3), t.Context(), client.Owner{Tenant: "bank"}
		p.west.read(p.credential, notPrimary)
		consumed := p.consume()
		changes, sync := p.tokens()
		from, to := p.east, p.west
		for i, key := range []string{"a", "b", "c"} {
			revoked := sure(from.admin.CreateCredential(ctx, owner, ""))(t)
			time.Sleep(time.Second)
			must(t, from.admin.SetRole(ctx, "bank", writerOf("")))
			public, private, _ := ed25519.GenerateKey(nil)
			k := sure(from.admin.AddTokenKey(ctx, "bank", sure(x509.MarshalPKIXPublicKey(public))(t), ""))(t)
			jwt := sure(token.Signer{KeyID: k.Key.Id, Authority: k.Authority, Key: private}.Sign("user", time.Now(), token.LifetimeMax))(t)
			fresh := sure(from.admin.CreateCredential(ctx, owner, ""))(t)
			must(t, from.admin.RevokeCredential(ctx, owner, revoked.Info.Id))
			once := client.PutOptions{RequestID: sure(p.bank.NewRequestID(ctx))(t)}
			first := sure(p.bank.Put(ctx, []byte("in/"+key), nil, once))(t)

			began := time.Now()
			must(t, to.switchHere("bank"))
			again := sure(p.bank.Put(ctx, []byte("in/"+key), nil, once))(t)
			if t.Logf("a switch and a write: %v", time.Since(began)); !again.Duplicate || again.Version != first.Version || time.Since(began) > 3*time.Second {
				t.Errorf("the write %+v was repeated as %+v", first, again)
			}
			must(t, to.switchHere("bank"))
			from.read(p.credential, notPrimary)
			to.read(fresh.Credential, "first")
			to.read(revoked.Credential, "revoked")
			sure(sure(to.Open(jwt))(t).Put(ctx, []byte("by token"), nil, client.PutOptions{}))(t)
			if b, page := sure(changes())(t), sure(sync())(t); len(b.Changes) != i+1 || len(page.Conversations) != 0 {
				t.Errorf("after switch %d: %+v, %+v", i+1, b, page)
			}
			consumed("abc"[:i+1])
			p.settle(to, from)
			from, to = to, from
		}
		if g := p.west.await("bank", "primary").Generation; g != 4 {
			t.Errorf("the generation is %d", g)
		}

		// This ends a move.
		fails(t, p.west.remove("bank", false), "is the primary")
		fails(t, p.east.remove("bank", true), "may be its last copy")
		fails(t, p.east.admin.Unpair(ctx), "still paired")
		for range 2 {
			must(t, p.east.remove("bank", false))
		}
		for _, s := range []*pairSite{p.east, p.west, p.east} {
			s.await("bank", "unpaired")
			must(t, s.admin.Unpair(ctx))
		}
		p.put("in/d", "")
		consumed("abcd")
		sure(changes())(t)
	})
}

func TestPairPromotionAndRejoin(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		consumed := p.consume()
		changes, sync := p.tokens()
		p.put("in/a", "")
		consumed("a")
		fails(t, p.west.promote("bank"), "use `vipkv standby switch`")
		p.cut()
		lost := sure(p.bank.Put(ctx, []byte("k"), []byte("lost"), client.PutOptions{}))(t)
		p.put("in/x", "")
		consumed("ax")
		p.east.awaitProblem("west has not answered")
		p.west.awaitProblem("east has not answered")
		if lag := sure(p.west.Metric(ctx, 1, "vipkv_standby_lag_seconds"))(t); lag < 3 || sure(p.east.admin.Status(ctx))(t).Standby.LagMs < 3000 {
			t.Errorf("the lag is %v s", lag)
		}
		fails(t, p.west.switchHere("bank"), "A switch needs both")
		fails(t, p.west.remove("bank", false), "does not reach east")
		fails(t, errorOf(p.west.admin.PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: choice("bank")})), "--accept-loss")
		for range 2 {
			must(t, p.west.promote("bank"))
		}
		p.west.read(p.credential, "first")
		p.east.read(p.credential, "lost")

		p.heal()
		loser := p.east.await("bank", "superseded diverged: west was promoted")
		if winner := p.west.await("bank", "primary diverged"); winner.LostAfter != loser.LostAfter || loser.LostAfter == 0 || loser.LostAfter >= lost.Version {
			t.Errorf("%v and %v, after a write at %d", winner, loser, lost.Version)
		}
		p.east.read(p.credential, notPrimary)
		fails(t, errorOf(p.east.admin.SuspendTenant(ctx, "bank")), "not the primary")
		fails(t, p.east.promote("bank"), "standby rejoin bank --on east")
		fails(t, errorOf(changes()), "promoted")
		fails(t, errorOf(sync()), "promoted")
		p.put("in/b", "")
		consumed("ab")

		fails(t, p.west.rejoin("bank", true), "--on east")
		fails(t, p.east.rejoin("bank", false), "that the peer lacks")
		clone := sure(sites.KeepLost(ctx, p.east.admin, loser))(t)
		for range 2 {
			must(t, p.east.rejoin("bank", false))
		}
		p.settle(p.west, p.east)
		fails(t, errorOf(p.west.admin.ShredTenant(ctx, "bank", 0)), "standby remove bank")
		p.east.read(sure(p.east.admin.CreateCredential(ctx, client.Owner{Tenant: clone}, ""))(t).Credential, "lost")
		must(t, p.east.switchHere("bank"))
		sure(p.east.admin.ShredTenant(ctx, clone, 0))(t)
		p.settle(p.east, p.west)
		p.put("in/c", "")
		consumed("abc")
		p.east.until("1 tenant", func() string { return fmt.Sprint(len(sure(p.east.admin.ListTenants(ctx))(t)), " tenant") })
		p.east.read(p.credential, "first")

		audit := sure(p.east.admin.ReadAudit(ctx, &vipkvpb.ReadAuditRequest{NodeId: 1}))(t).String()
		for _, name := range []string{"AddStandby", "Supersede", "RejoinStandby", "CreateStandby", "SwitchStandby"} {
			if !regexp.MustCompile(name + `[^{}]*tenant\W+bank`).MatchString(audit) {
				t.Errorf("the audit log has no %s of bank: %s", name, audit)
			}
		}
		p.east.until("the peer was promoted", func() string { return sure(p.east.admin.ListEvents(ctx, &vipkvpb.ListEventsRequest{}))(t).String() })
	})
}

func TestPairPrimaryWaitsOnlyAfterAFullStop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 3)
		alone := sure(p.east.NewTenant(t.Context(), "alone"))(t)
		rollingRestart := func() {
			for n := 1; n <= 3; n++ {
				must(t, p.east.Stop(n))
				must(t, p.east.Start(n))
				time.Sleep(3 * time.Second)
			}
			p.east.read(p.credential, "first")
		}
		fullStop := func() {
			p.east.powerOff()
			p.east.powerOn()
			p.east.await("bank", "primary waiting: it is not served")
			p.east.read(p.credential, notPrimary)
			p.east.read(alone, "not found")
		}
		p.cut()
		rollingRestart()
		fullStop()
		sure(p.east.admin.ResumeTenant(t.Context(), "bank"))(t)
		p.east.read(p.credential, "first")
		rollingRestart()
		fullStop()
		p.heal()
		p.settle(p.east, p.west)
		p.east.read(p.credential, "first")
	})
}

// Either side loses its power at some moment of a switch. The clusters end it by themselves, or the survivor is promoted.
func TestPairInterruptedSwitch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		from, to := p.east, p.west
		for i := range 24 {
			value := fmt.Sprint("value ", i, ".")
			p.put("k", value)
			time.Sleep(time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(140+i/4*40)*time.Millisecond)
			_, _ = to.admin.SwitchStandby(ctx, &vipkvpb.SwitchStandbyRequest{Tenants: choice("bank")})
			cancel()
			victim, survivor := from, to
			if i%2 == 0 {
				victim, survivor = to, from
			}
			if victim.powerOff(); i%4 >= 2 {
				must(t, survivor.promote("bank"))
				survivor.read(p.credential, value)
			}
			victim.powerOn()
			if i%4 >= 2 {
				victim.read(p.credential, notPrimary)
				must(t, victim.rejoin("bank", true))
			}
			time.Sleep(10 * time.Second)
			if to.await("bank", "following;").Role == vipkvpb.PairRole_PAIR_ROLE_PRIMARY {
				from, to = to, from
			}
			p.settle(from, to)
			from.read(p.credential, value)
		}
	})
}

func TestPairSwitchOutwaitsASilentNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 3), t.Context()
		n := int(sure(p.east.admin.Status(ctx))(t).PlacementLeaderNode)%3 + 1
		p.east.Isolate(n, true)
		began := time.Now()
		time.Sleep(10 * time.Second)
		switched := make(chan error, 1)
		go func() { switched <- p.west.switchHere("bank") }()
		time.Sleep(15 * time.Second)
		p.east.await("bank", "primary following;")
		must(t, <-switched)
		if p.west.read(p.credential, "first"); time.Since(began) < 30*time.Second || time.Since(began) > 45*time.Second {
			t.Errorf("the switch has ended %v after the node fell silent", time.Since(began))
		}
	})
}

// Each node of the primary is cut off in turn, so one of them has the connection for the rows.
func TestPairFollowsPastACutOffNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 3)
		for i := range 6 {
			p.east.Isolate(i%3+1, true)
			time.Sleep(12 * time.Second)
			if bank := p.west.await("bank", "standby"); bank.LagMs > 3000 {
				t.Fatalf("without node %d: %v", i%3+1, bank)
			}
			p.east.Net.HealAll()
			must(t, p.east.WaitHealthy(t.Context(), 3))
			time.Sleep(10 * time.Second) // until all of its connections are back
		}
	})
}

func TestPairWithManyTenants(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx, n := newPaired(t, 1), t.Context(), 1000
		if testing.Short() {
			n = 40
		}
		create := func(s *pairSite, prefix string, n int) {
			var g errgroup.Group
			g.SetLimit(32)
			for i := range n {
				g.Go(func() error { return errorOf(s.NewTenant(ctx, fmt.Sprint(prefix, i))) })
			}
			must(t, g.Wait())
		}
		follow := func(s *pairSite, n int) {
			s.until(fmt.Sprintf("[%d 0]", n), func() string {
				time.Sleep(time.Second)
				sum := sure(s.admin.StandbyStatus(ctx, "bank"))(t).Summary
				return fmt.Sprint([]uint32{sum.Standbys, sum.Copying})
			})
		}
		within := func(limit time.Duration, s *pairSite, change func(string) error) {
			began := time.Now()
			must(t, change(""))
			st := sure(s.admin.StandbyStatus(ctx, ""))(t)
			if t.Logf("%s has taken over in %v", s.name, time.Since(began)); time.Since(began) > limit || st.Summary.Standbys > 0 || strings.Contains(st.String(), "SWITCHING") {
				t.Errorf("%v", st.Summary)
			}
		}
		create(p.east, "early", n/2-1)
		must(t, p.east.add(""))
		create(p.east, "late", n/2)
		follow(p.west, n)
		within(3*time.Second, p.west, p.west.switchHere)
		create(p.west, "western", 1)
		follow(p.east, n+1)
		p.west.powerOff()
		within(10*time.Second, p.east, p.east.promote)

		// West is lost for good, and north takes its place.
		must(t, p.east.remove("", true))
		must(t, p.east.admin.Unpair(ctx))
		o := options(t)
		o.Neighbor = p.east.Cluster
		north := asPairSite(t, "north", sure(bubble.New(ctx, 1, o))(t))
		must(t, north.pair(p.east))
		must(t, p.east.add("bank"))
		p.settle(p.east, north)
		must(t, north.switchHere("bank"))
		north.read(p.credential, "first")
	})
}

package pairs_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An operator takes back a promotion by deleting the promoted copy. The former primary is then the last one.
func TestPairKeepsLostWritesUntilAShred(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		p.cut()
		p.put("k", "lost")
		must(t, p.west.promote("bank"))
		p.heal()
		p.east.await("bank", "superseded")
		must(t, p.west.remove("bank", true))
		sure(p.west.admin.DeleteTenant(ctx, "bank"))(t)
		p.west.awaitTenants(0)
		time.Sleep(10 * time.Second)
		p.east.awaitContents("bank", "[k=lost]")

		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		sure(p.west.admin.ShredTenant(ctx, "bank", 0))(t)
		p.east.awaitTenants(0)
	})
}

// Both sites give each number to a message of their own, in the same millisecond.
func TestPairErasesNoOtherMessageWithTheSameNumber(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		sure(p.bank.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}, {User: "cy"}, {User: "dan"}},
			Record: &client.Record{Body: []byte("made")}}))(t)
		say := func(c *client.Client, user string) {
			if _, err := c.Send(ctx, "room", user, client.Record{Body: []byte("hi")}, client.SendOptions{}); err != nil {
				t.Error(err)
			}
		}
		say(p.bank, "bob")
		p.cut()
		must(t, p.west.promote("bank"))
		east, west := sure(p.east.Open(p.credential))(t), sure(p.west.Open(p.credential))(t)
		for _, users := range [][2]string{{"ada", "bob"}, {"ada", "bob"}, {"cy", "bob"}, {"cy", "dan"}} {
			time.Sleep(5 * time.Second)
			var both sync.WaitGroup
			both.Go(func() { say(east, users[0]) })
			both.Go(func() { say(west, users[1]) })
			both.Wait()
		}
		p.east.erase("ada")
		p.heal()
		loser := p.east.await("bank", "superseded")
		p.west.awaitContents("bank", "[k=first :made bob:hi bob:hi bob:hi bob:hi dan:hi +bob +cy +dan]")

		// The clone gets erasures also before the rejoin has ended.
		sure(sites.KeepLost(ctx, p.east.admin, loser))(t)
		p.west.erase("bob")
		p.east.awaitContents("bank-lost", "[k=first :made : : : cy:hi cy:hi +cy +dan]")

		// The same holds after a forced promotion of each site, and in a replacement.
		for _, s := range [][2]*pairSite{{p.east, p.west}, {p.west, p.east}} {
			fails(t, s[0].force(), "answers, and serves")
			p.cut()
			must(t, s[0].force())
			p.heal()
			s[1].await("bank", "superseded")
		}
		p.west.erase("dan")
		time.Sleep(15 * time.Second)
		p.east.awaitContents("bank-lost", "cy:hi +cy]")
		must(t, p.east.rejoin("bank", true))
		p.settle(p.west, p.east)
		must(t, p.east.switchHere("bank"))
		must(t, p.west.remove("bank", false))
		sure(p.east.admin.ReplaceTenant(ctx, "bank", "bank-lost"))(t)
		p.east.awaitContents("bank", "[k=first :made : : : cy:hi cy:hi +cy]")
	})
}

func (s *pairSite) force() error {
	return errorOf(s.admin.PromoteStandby(s.t.Context(), &vipkvpb.PromoteStandbyRequest{Tenants: choice(""), AcceptLoss: true, Force: true}))
}

// staleWest leaves west with a stale copy.
func (p *paired) staleWest() {
	time.Sleep(5 * time.Second)
	rollBack := p.west.image()
	p.putLarge(1)
	time.Sleep(5 * time.Second)
	rollBack()
	p.west.await("bank", "standby stale")
}

// leadEast sets east's time forward.
func (p *paired) leadEast(d time.Duration) {
	p.east.SetClock(1, d)
	p.east.restart()
	sure(p.bank.Get(p.t.Context(), []byte("k")))(p.t) // a write on the broken connection, with an id of the old time, would stay in doubt
	p.put("k", "ahead")
	time.Sleep(5 * time.Second)
}

func TestPairSparesAKeptCopyAfterARollback(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		rollBack := p.east.image()
		p.put("k", "second")
		p.staleWest()
		p.east.Net.Narrow(p.east.Addr(1), p.west.Addr(1), 25_000)
		must(t, p.west.rejoin("bank", false))
		rollBack()
		time.Sleep(time.Minute)
		fails(t, p.west.rejoin("bank", false), "--discard")
		must(t, p.west.promote("bank"))
		p.west.read(p.credential, "second")
	})
}

func TestPairSparesTheStandbyOfADeletedTenant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		rollBack := p.east.image()
		p.put("k", "second")
		p.cut()
		rollBack()
		must(t, p.east.remove("bank", true))
		sure(p.east.admin.DeleteTenant(t.Context(), "bank"))(t)
		p.heal()
		time.Sleep(time.Minute)
		must(t, p.west.promote("bank"))
		p.west.read(p.credential, "second")
	})
}

func TestPairSparesAUserWhoSignsUpAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		signUp := func(s *pairSite, text string) {
			c := sure(s.Open(p.credential))(t)
			sure(c.SetMembers(t.Context(), "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{Body: []byte("in")}}))(t)
			sure(c.Send(t.Context(), "room", "ada", client.Record{Body: []byte(text)}, client.SendOptions{}))(t)
		}
		signUp(p.east, "old")
		p.cut()
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		p.east.resume(false)
		p.east.erase("ada")
		must(t, p.west.promote("bank"))
		signUp(p.west, "new")
		p.heal()
		p.west.awaitContents("bank", ":in : :in ada:new +ada]")
	})
}

func TestPairSparesNewRecordsFromAClockThatLeads(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.leadEast(8 * time.Second)
		p.cut()
		time.Sleep(10 * time.Second)
		p.appendLog("lost")
		pending := client.RequestID(reqid.New(time.Now().Add(7*time.Second).UnixMilli(), [16]byte{}))
		p.east.powerOff()
		must(t, p.west.promote("bank"))
		west := sure(p.west.Open(p.credential))(t)
		sure(west.Append(t.Context(), "log", []client.Record{{}}, client.AppendOptions{}))(t)
		time.Sleep(10 * time.Second)
		fails(t, errorOf(west.Annotate(t.Context(), "log", "", 1, []byte("x"), client.AnnotateOptions{RequestID: pending})), branch.Lost)
	})
}

func TestPairSparesNewRecordsFromACallThatWaitsForTwoPromotions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.cut()
		p.appendLog("lost")
		o, reachable, result := p.east.ClientOptions(), make(chan struct{}), make(chan error, 1)
		dial := o.Dial
		o.Credential, o.Timeout, o.AttemptTimeout = p.credential, 4*time.Minute, 2*time.Minute
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			select {
			case <-reachable:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			return dial(ctx, addr)
		}
		slow := sure(client.Open(t.Context(), o))(t)
		defer slow.Close()
		go func() { result <- errorOf(slow.Redact(t.Context(), "log", 1)) }()
		must(t, p.west.promote("bank"))
		p.heal()
		p.east.await("bank", "superseded")
		must(t, p.east.rejoin("bank", true))
		p.appendLog("new")
		p.settle(p.west, p.east)
		p.cut()
		must(t, p.east.promote("bank"))
		close(reachable)
		fails(t, <-result, branch.Lost)
	})
}

func TestPairReportsAPromotionThatARejoinOvertakes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.leadEast(8 * time.Second) // the promotion waits for as long
		p.staleWest()
		must(t, p.west.rejoin("bank", false))
		fails(t, p.west.promote("bank"), "replaced by a rejoin")
		p.settle(p.east, p.west)
	})
}

func TestPairEnforcesTheBoundOnceProtected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		sure(p.east.admin.AddStandby(t.Context(), &vipkvpb.AddStandbyRequest{Tenants: choice("bank"), MaxLagMs: new(int64(5000))}))(t)
		for i := 0; i < 1000 && !sites.Protected(p.east.await("bank", "primary")); i++ {
			time.Sleep(10 * time.Millisecond)
		}
		p.between(p.east.Net.Cut)
		if got := p.east.await("bank", "primary"); !got.MaxLagEnforced {
			t.Error(got)
		}
		time.Sleep(10 * time.Second)
		if _, err := p.bank.Put(t.Context(), []byte("k"), nil, client.PutOptions{}); !rpcerr.IsStandbyBehind(err) {
			t.Errorf("got %v", err)
		}
	})
}

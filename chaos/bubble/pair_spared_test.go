package bubble_test

import (
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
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
		sure(p.bank.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}, {User: "cy"}},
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
		for _, user := range []string{"ada", "ada", "cy"} {
			time.Sleep(5 * time.Second)
			var both sync.WaitGroup
			both.Go(func() { say(east, user) })
			both.Go(func() { say(west, "bob") })
			both.Wait()
		}
		p.east.erase("ada")
		p.heal()
		loser := p.east.await("bank", "superseded")
		p.west.awaitContents("bank", "[k=first :made bob:hi bob:hi bob:hi bob:hi +bob +cy]")

		// The clone gets erasures also before the rejoin has ended.
		sure(sites.KeepLost(ctx, p.east.admin, loser))(t)
		p.west.erase("bob")
		p.east.awaitContents("bank-lost", "[k=first :made : : : cy:hi +cy]")
	})
}

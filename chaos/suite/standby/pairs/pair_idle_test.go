package pairs_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
)

func (s *pairSite) clone(name, as string) {
	s.t.Helper()
	source := sure(restore.FromCluster(s.t.Context(), s.admin, name, 0))(s.t)
	defer source.Close()
	sure(source.Into(s.t.Context(), s.admin, restore.Target{Name: as}))(s.t)
}

func (s *pairSite) has(name, want string) {
	s.t.Helper()
	if got := s.contents(name); got != want {
		s.t.Errorf("%s has %s, want %s", name, got, want)
	}
}

// recovered replaces the site by a cluster that is made from its first node.
func (s *pairSite) recovered() *pairSite {
	s.powerOff()
	s = asPairSite(s.t, s.name, sure(s.RecoverBeside(s.t.Context(), false, s.Dirs(1)))(s.t))
	time.Sleep(10 * time.Second) // for the certificate of its new address
	sure(s.admin.ConfirmRecovery(s.t.Context()))(s.t)
	return s
}

func TestPairErasesInAStaleStandby(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1, withShortHistory), t.Context()
		for _, user := range []string{"ada", "bob", "cy", "dan"} {
			p.east.signUp(p.bank, user, "old")
		}
		p.cut()
		must(t, p.east.remove("bank", true))
		p.east.erase("ada")
		sure(p.bank.Redact(ctx, "room", 4))(t)
		time.Sleep(3 * pairHistory)
		p.heal()
		p.west.awaitContents("bank", "[k=first :in : :in bob: :in cy:old :in dan:old +bob +cy +dan]")
		p.west.read(p.credential, notPrimary)
		p.west.restart()
		p.east.erase("cy")
		const want = "[k=first :in : :in bob: :in : :in dan:old +bob +dan]"
		p.west.awaitContents("bank", want)

		p.east.powerOff()
		time.Sleep(2 * pairHistory)
		p.west.clone("bank", "drill")
		p.west.has("drill", want)
		must(t, p.west.promote("bank"))
		p.west.has("bank", want)
		p.west.signUp(sure(p.west.Open(p.credential))(t), "ada", "new")
	})
}

// West has ended the pairing by force, and erasures still cross in both directions.
func TestPairErasesInASupersededCopy(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		for _, user := range []string{"ada", "bob", "cy"} {
			p.east.signUp(p.bank, user, "old")
		}
		p.cut()
		sure(p.bank.Send(ctx, "room", "bob", client.Record{Body: []byte("lost")}, client.SendOptions{}))(t)
		p.east.erase("ada")
		p.east.signUp(p.bank, "ada", "new")
		must(t, p.west.promote("bank"))
		must(t, p.west.remove("bank", true))
		p.west.erase("bob")
		p.heal()
		p.west.awaitContents("bank", "[k=first :in : :in : :in cy:old +cy]")
		time.Sleep(20 * time.Second) // Ada's erasure returns to east
		const want, lost = "[k=first :in : :in : :in cy:old : :in ada:new +ada +cy]", "redact room2, append room7, append room8, append room9"
		p.east.has("bank", want)
		p.east.read(p.credential, notPrimary)
		p.east.listsLost(lost, true)

		p.west.powerOff()
		p.east.has(sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t), want)
		must(t, p.east.force())
		p.east.has("bank", want)
		p.east.listsLost(lost, false)
		p.east.set(p.credential, "again")
	})
}

func TestPairPromotesARecoveredStandby(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a recovery of three nodes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 3)
		p.east.signUp(p.bank, "ada", "old")
		p.east.signUp(p.bank, "bob", "old")
		time.Sleep(3 * time.Second)
		p.west = p.west.recovered()
		must(t, p.east.pair(p.west))
		p.east.erase("ada")
		time.Sleep(20 * time.Second)
		fails(t, p.west.force(), "answers, and serves")

		p.east.powerOff()
		fails(t, p.west.promote("bank"), "give --force")
		must(t, p.west.force())
		p.west.signUp(sure(p.west.Open(p.credential))(t), "cy", "new")
		p.west.has("bank", "[k=first :in : :in bob:old :in cy:new +bob +cy]")
		p.east.powerOn()
		p.east.await("bank", "superseded")
		must(t, p.east.rejoin("bank", true))
		p.settle(p.west, p.east)
	})
}

func TestPairPromotesAStaleStandbyWithTheLastErasures(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.east.signUp(p.bank, "ada", "old")
		p.east.signUp(p.bank, "bob", "old")
		p.cut()
		must(t, p.east.remove("bank", true))
		p.heal()
		p.west.await("bank", "standby stale")
		time.Sleep(20 * time.Second) // for all connections of the link
		p.east.erase("ada")
		must(t, p.west.promote("bank"))
		p.east.powerOff()
		p.west.has("bank", "[k=first :in : :in bob:old +bob]")
	})
}

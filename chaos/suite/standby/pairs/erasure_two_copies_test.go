package pairs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const onlyNewAda = "[k=first :in : :in : :in ada:new +ada]"

// warned requires whether an event has a text.
func (s *pairSite) warned(text string, want bool) {
	s.t.Helper()
	time.Sleep(15 * time.Second)
	if got := sure(s.admin.ListEvents(s.t.Context(), &vipkvpb.ListEventsRequest{}))(s.t).String(); strings.Contains(got, text) != want {
		s.t.Errorf("want %q among the events: %t; got %s", text, want, got)
	}
}

// eraseAhead erases Ada and Bob in the promoted west, which is a minute ahead. Ada then signs up again in east.
func (p *paired) eraseAhead() (ada client.EraseReceipt) {
	p.east.signUp(p.bank, "bob", "old")
	p.east.adaSays(p, "old")
	p.cut()
	p.west.SetClock(1, time.Minute)
	p.west.restart()
	must(p.t, p.west.promote("bank"))
	p.west.erase("bob")
	ada = p.west.eraseAda("bank")
	p.east.adaSays(p, "new")
	return ada
}

// backUpBoth backs up both sites into one destination. Its result restores east's state in west, and returns the warnings.
func (p *paired) backUpBoth() func(name string, skip bool) string {
	t, ctx, to := p.t, p.t.Context(), newDestination(p.t)
	moment := sure(backup.NewJob(backup.Config{Admin: p.east.admin, Archive: to, Name: "job", Hold: time.Hour}).Run(ctx, false))(t).To
	sure(backup.NewJob(backup.Config{Admin: p.west.admin, Archive: to, Name: "job", Hold: time.Hour}).Run(ctx, false))(t)
	return func(name string, skip bool) string {
		b := restore.Backup{Archive: to, Admin: p.west.admin, AllowMissingErasures: true, SkipLaterRuns: skip}
		source := sure(restore.Open(ctx, b, sure(to.Catalog(ctx))(t), "bank", name, restore.Options{At: moment}))(t)
		defer source.Close()
		sure(source.Into(ctx, p.west.admin, restore.Target{Name: name}))(t)
		return strings.Join(source.Warnings, "\n")
	}
}

func TestErasureAheadIsNamedByARestoreAndLimitedByAReplacement(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		erased := p.eraseAhead()
		restoreAs := p.backUpBoth()
		if got := restoreAs("without", false); !strings.Contains(got, `users ["ada"]`) || !strings.Contains(got, "--skip-later-runs") {
			t.Errorf("the warnings are %q", got)
		}
		p.west.has("without", "[k=first :in : :in : :in :]")
		restoreAs("replayed", true)
		p.west.replays(erased, ":in : :in ada:new +ada +bob]", "replayed")

		restoreAs("successor", true)
		restoreAs("early", true)
		must(t, p.west.remove("bank", true))
		sure(p.west.admin.ReplaceTenant(ctx, "bank", "successor"))(t)
		p.west.has("bank", onlyNewAda)
		p.west.warned("not provably newer than all data of successor", true)

		// This erasure follows the load of the other copy, under the same oracle.
		p.west.erase("ada")
		sure(p.west.admin.ReplaceTenant(ctx, "bank", "early"))(t)
		p.west.has("bank", "[k=first :in : :in : :in :]")
		p.west.warned("all data of early", false)
	})
}

// Clusters record no starts until the upgrade is finished.
func TestErasureAheadIsLimitedWithoutStarts(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1, func(_ string, o *bubble.Options) {
			o.Amend = func(_ int, cfg *node.Config) { cfg.OlderBinary = version.Corrections - 1 }
		})
		p.eraseAhead()
		restoreAs := p.backUpBoth()
		if got := restoreAs("without", false); !strings.Contains(got, `users ["ada"]`) {
			t.Errorf("the warnings are %q", got)
		}
		restoreAs("successor", true)
		must(t, p.west.remove("bank", true))
		sure(p.west.admin.ReplaceTenant(t.Context(), "bank", "successor"))(t)
		p.west.has("bank", onlyNewAda)
		p.west.warned("not provably newer than all data of successor", true)
	})
}

// East goes on serving after the erasure, so even the clocks say that the lost writes are newer.
func TestErasureReachesAllLostWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		p.east.signUp(p.bank, "cy", "old")
		p.east.adaSays(p, "old")
		p.cut()
		must(t, p.west.promote("bank"))
		p.west.erase("ada")
		p.west.adaSays(p, "new")
		p.east.adaSays(p, "lost")
		p.east.signUp(sure(p.east.Open(p.credential))(t), "cy", "lost")
		p.heal()
		p.east.await("bank", "superseded")
		p.east.awaitContents("bank", "[k=first :in cy:old :in : :in : :in cy:lost +cy]")

		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		p.west.erase("cy")
		for _, name := range []string{"bank", "bank-lost"} {
			p.east.awaitContents(name, "[k=first :in : :in : :in : :in :]")
		}
		time.Sleep(20 * time.Second) // Ada's erasure returns to west
		p.west.has("bank", onlyNewAda)
	})
}

// The promoted west has never heard of the users. East gets Ada's erasure as a superseded copy, and Bob's in its clone. Cy's comes
// from a replay.
func TestErasureReachesAUserWhoHasOnlyLostWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		p.cut()
		for _, user := range []string{"ada", "bob", "cy", "dan"} {
			p.east.signUp(p.bank, user, "lost")
		}
		must(t, p.west.promote("bank"))
		bank, all, since := sure(p.west.Open(p.credential))(t), client.StreamPrefix("").WithMembers(), client.ChangesOptions{}
		since.Token = sure(bank.Changes(ctx, all, since))(t).Token
		p.west.erase("ada")
		if seen := sure(bank.Changes(ctx, all, since))(t).Changes; len(seen) > 0 {
			t.Errorf("a watch shows %v", seen)
		}
		p.heal()
		p.east.await("bank", "superseded")
		p.east.awaitContents("bank", "[k=first :in : :in bob:lost :in cy:lost :in dan:lost +bob +cy +dan]")

		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		must(t, p.east.rejoin("bank", false))
		p.west.erase("bob")
		sure(bank.EraseUserBefore(ctx, "cy", time.Now().Add(-time.Second), client.EraseOptions{TrustTime: true}))(t)
		p.east.awaitContents("bank-lost", "[k=first :in : :in : :in : :in dan:lost +dan]")
		p.west.has("bank", "[k=first]")
	})
}

func TestRestoreLeavesOutAUserWhoHasOnlyLostWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.cut()
		p.east.signUp(p.bank, "ada", "lost")
		p.west.SetClock(1, time.Minute) // so that the erasure follows east's backup
		p.west.restart()
		must(t, p.west.promote("bank"))
		p.west.erase("ada")
		p.backUpBoth()("restored", false)
		p.west.has("restored", "[k=first :in :]")
		source := sure(restore.FromCluster(t.Context(), p.west.admin, "bank", 0))(t)
		defer source.Close()
		sure(source.Into(t.Context(), p.west.admin, restore.Target{Name: "clone"}))(t)
		p.west.has("clone", "[k=first]")
	})
}

// East has applied Bob's erasure before it serves again, so his new account is known to be newer. Ada's lost writes are not.
func TestErasureReachesTheLostWritesOfASecondPromotion(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.east.signUp(p.bank, "ada", "old")
		p.east.signUp(p.bank, "bob", "old")
		p.cut()
		must(t, p.west.promote("bank"))
		p.west.erase("bob")
		p.heal()
		p.east.awaitContents("bank", "[k=first :in ada:old :in : +ada]")

		p.cut()
		must(t, p.east.force())
		p.heal()
		p.west.await("bank", "superseded")
		p.cut()
		must(t, p.west.force())
		p.west.erase("ada")
		time.Sleep(10 * time.Second)
		for _, user := range []string{"ada", "bob"} {
			p.east.signUp(sure(p.east.Open(p.credential))(t), user, "new")
		}
		p.heal()
		const want = "[k=first :in : :in : :in : :in bob:new +bob]"
		p.east.awaitContents("bank", want)
		time.Sleep(20 * time.Second)
		p.east.has("bank", want)
	})
}

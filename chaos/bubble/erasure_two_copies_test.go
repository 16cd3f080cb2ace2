package bubble_test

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

// The two clusters have the same time again before they meet.
func TestErasureAheadSparesTheCloneWithLostWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		p.eraseAhead()
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		p.heal()
		p.east.await("bank", "superseded")
		p.east.awaitContents("bank", onlyNewAda)
		p.east.warned("bank: it keeps lost writes", true)
		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		must(t, p.east.rejoin("bank", false))
		p.east.warned("bank-lost: it keeps lost writes", true)
		p.east.has("bank-lost", onlyNewAda)

		p.west.adaSays(p, "again")
		p.west.erase("ada")
		p.east.awaitContents("bank-lost", "[k=first :in : :in : :in :]")
	})
}

func TestErasureReachesLostWritesOnlyAfterTheirOwnMeeting(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		for _, user := range []string{"ada", "bob", "cy"} {
			p.east.signUp(p.bank, user, "old")
		}
		p.cut()
		p.east.signUp(p.bank, "cy", "lost")
		must(t, p.west.promote("bank"))
		p.west.erase("bob") // he has no lost writes
		p.heal()
		p.east.awaitContents("bank", "[k=first :in ada:old :in : :in cy:old :in cy:lost +ada +cy]")
		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		p.west.erase("cy")
		p.east.warned("it keeps lost writes", false)
		for _, name := range []string{"bank", "bank-lost"} {
			p.east.has(name, "[k=first :in ada:old :in : :in : :in : +ada]")
		}

		// East serves and loses again, so the first meeting says nothing about its new writes.
		p.cut()
		must(t, p.east.force())
		p.heal()
		p.west.await("bank", "superseded")
		p.cut()
		must(t, p.west.force())
		p.east.signUp(sure(p.east.Open(p.credential))(t), "ada", "new")
		time.Sleep(10 * time.Second)
		p.west.erase("ada")
		p.heal()
		p.east.awaitContents("bank", "[k=first :in : :in : :in : :in : :in ada:new +ada]")
		p.east.warned("bank: it keeps lost writes", true)
	})
}

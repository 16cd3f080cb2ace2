package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
)

const onlyNewAda = "[k=first :in : :in : :in ada:new +ada]"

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

func TestErasureAheadIsNamedByARestoreAndLimitedByAReplacement(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx, to := newPaired(t, 1), t.Context(), newDestination(t)
		erased := p.eraseAhead()
		moment := sure(backup.NewJob(backup.Config{Admin: p.east.admin, Archive: to, Name: "job", Hold: time.Hour}).Run(ctx, false))(t).To
		sure(backup.NewJob(backup.Config{Admin: p.west.admin, Archive: to, Name: "job", Hold: time.Hour}).Run(ctx, false))(t)
		restoreAs := func(name string, skip bool) string {
			b := restore.Backup{Archive: to, Admin: p.west.admin, AllowMissingErasures: true, SkipLaterRuns: skip}
			source := sure(restore.Open(ctx, b, sure(to.Catalog(ctx))(t), "bank", name, restore.Options{At: moment}))(t)
			defer source.Close()
			sure(source.Into(ctx, p.west.admin, restore.Target{Name: name}))(t)
			return strings.Join(source.Warnings, "\n")
		}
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

		// This erasure follows the load of the other copy, under the same oracle.
		p.west.erase("ada")
		sure(p.west.admin.ReplaceTenant(ctx, "bank", "early"))(t)
		p.west.has("bank", "[k=first :in : :in : :in :]")
	})
}

// The two clusters have the same time again when the clone is made.
func TestErasureAheadSparesTheCloneWithLostWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		p.eraseAhead()
		p.heal()
		p.east.await("bank", "superseded")
		p.east.awaitContents("bank", onlyNewAda)
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		must(t, p.east.rejoin("bank", false))
		time.Sleep(20 * time.Second)
		p.east.has("bank-lost", onlyNewAda)

		p.west.adaSays(p, "again")
		p.west.erase("ada")
		p.east.awaitContents("bank-lost", "[k=first :in : :in : :in :]")
	})
}

package pairs_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
)

// Ada signs up again in the promoted tenant before her lost erasure arrives. Bob is erased there later, and must stay so in a
// room that is truncated by then. Only records show the two erasures.
func TestPairLostErasureSparesNewerMessagesInCopies(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx, to := newPaired(t, 1, withShortHistory), t.Context(), newDestination(t)
		join := func(c *client.Client, room, user, text string) {
			sure(c.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: user}}, Record: &client.Record{Body: []byte("in")}}))(t)
			sure(c.Send(ctx, room, user, client.Record{Body: []byte(text)}, client.SendOptions{}))(t)
		}
		join(p.bank, "room", "ada", "old")
		join(p.bank, "room", "bob", "old")
		p.cut()
		p.east.erase("ada")
		must(t, p.west.promote("bank"))
		west := sure(p.west.Open(p.credential))(t)
		sure(west.SetMembers(ctx, "room", client.MemberChanges{Remove: []string{"ada"}}))(t)
		join(west, "room", "ada", "again")
		join(west, "room", "bob", "new")
		join(west, "truncated", "bob", "new")
		job := backup.NewJob(backup.Config{Admin: p.west.admin, Archive: to, FullAfter: 100, Hold: time.Second})
		moment := sure(job.Run(ctx, false))(t).To
		restoreAs := func(name string, allow bool) (warned bool, err error) {
			b := restore.Backup{Archive: to, Admin: p.west.admin, AllowMissingErasures: allow}
			source := sure(restore.Open(ctx, b, sure(to.Catalog(ctx))(t), "bank", name, restore.Options{At: moment}))(t)
			defer source.Close()
			_, err = source.Into(ctx, p.west.admin, restore.Target{Name: name})
			return strings.Contains(fmt.Sprint(source.Warnings), "signed up again"), err
		}
		warnedEarly := sure(restoreAs("copy", false))(t)

		p.heal()
		p.west.awaitContents("bank", ":in : :in bob:old :in ada:again")
		sure(west.Truncate(ctx, "truncated", 3))(t)
		p.west.erase("bob")
		must(t, p.east.rejoin("bank", true))
		p.settle(p.west, p.east)
		must(t, p.east.switchHere("bank")) // or the promotion would keep the history for a day
		p.settle(p.east, p.west)
		must(t, p.west.switchHere("bank"))
		p.settle(p.west, p.east)
		must(t, p.east.remove("bank", false))
		time.Sleep(10 * time.Minute) // the hold ends, and the rows of the erasures are collected
		sure(job.Run(ctx, false))(t)
		if _, err := restoreAs("restored", false); !errors.As(err, new(*restore.MissingErasuresError)) {
			t.Errorf("a restore without consent: %v", err)
		}
		if warned := sure(restoreAs("restored", true))(t); warnedEarly || !warned {
			t.Errorf("a warning without a gap: %t; with one: %t", warnedEarly, warned)
		}
		sure(p.west.admin.ReplaceTenant(ctx, "bank", "copy"))(t)
		for _, name := range []string{"restored", "bank"} {
			if got, want := p.west.contents(name), "[k=first :in : :in : :in ada:again :in : :in : +ada]"; got != want {
				t.Errorf("%s has %s, want %s", name, got, want)
			}
		}
	})
}

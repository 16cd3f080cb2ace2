package pairs_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
)

// The lost primary was ahead, so what Ada writes after her return has lower versions than her erasure.
func TestReplaySparesAReturnedUserOnASiteThatLags(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		signUp := func(s *pairSite, text string) {
			c := sure(s.Open(p.credential))(t)
			sure(c.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{Body: []byte("in")}}))(t)
			sure(c.Send(ctx, "room", "ada", client.Record{Body: []byte(text)}, client.SendOptions{}))(t)
		}
		signUp(p.east, "old")
		p.cut()
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		p.east.resume(false)
		var erased, replayed client.EraseReceipt
		sure(p.east.admin.EraseUser(ctx, "bank", "ada", client.EraseOptions{Done: func(r client.EraseReceipt) { erased = r }}))(t)
		must(t, p.west.promote("bank"))
		if signUp(p.west, "new"); !time.Now().Before(erased.Time) {
			t.Fatalf("the erasure of %v is not ahead", erased.Time)
		}
		for _, date := range []time.Time{time.Now(), erased.Time} { // a corrected time, and the wrong one once it has passed
			time.Sleep(time.Until(date) + time.Second)
			o := client.EraseOptions{Position: erased.Position, Done: func(r client.EraseReceipt) { replayed = r }}
			sure(p.west.admin.EraseUserBefore(ctx, "bank", "ada", date, o))(t)
			if p.west.awaitContents("bank", ":in : :in ada:new +ada]"); !replayed.Spared {
				t.Error("the replay does not name the user")
			}
		}
	})
}

func (s *pairSite) adaSays(p *paired, text string) {
	time.Sleep(5 * time.Second)
	s.signUp(sure(s.Open(p.credential))(s.t), "ada", text)
}

func (s *pairSite) eraseAda(tenant string) (erased client.EraseReceipt) {
	sure(s.admin.EraseUser(s.t.Context(), tenant, "ada", client.EraseOptions{Done: func(r client.EraseReceipt) { erased = r }}))(s.t)
	return erased
}

// replays requires the end of each tenant's contents after a replay, and that it names Ada if she has any left.
func (s *pairSite) replays(erased client.EraseReceipt, want string, tenants ...string) {
	s.t.Helper()
	for _, tenant := range tenants {
		named := false
		o := client.EraseOptions{Position: erased.Position, Done: func(r client.EraseReceipt) { named = r.Spared }}
		sure(s.admin.EraseUserBefore(s.t.Context(), tenant, "ada", erased.Time, o))(s.t)
		if got := s.contents(tenant); !strings.HasSuffix(got, want) || named != strings.Contains(want, "ada") {
			s.t.Errorf("%s in %s has %s, want %s; named: %t", tenant, s.name, got, want, named)
		}
	}
}

// copies clones bank, and restores and imports it in another cluster. It returns the names there.
func (s *pairSite) copies(p *paired, to *pairSite) []string {
	ctx, destination := s.t.Context(), newDestination(s.t)
	s.clone("bank", "cloned")
	s.backUp(destination)
	var file bytes.Buffer
	sure(export.Tenant(ctx, sure(s.Open(p.credential))(s.t), &file))(s.t)
	time.Sleep(5 * time.Second)
	to.restores(destination, 0, s.contents("bank"))
	_, _, err := sure(export.NewReader(&file))(s.t).Import(ctx, to.admin, "imported", "")
	must(s.t, err)
	return []string{"at-0", "imported"}
}

// A start from the image sets the time back, so Ada's new writes get lower versions than her erasure. Nobody corrects the list.
func TestReplaySparesAReturnedUserAfterAStartFromAnImage(t *testing.T) {
	for _, restarts := range []bool{true, false} {
		t.Run(fmt.Sprint("the time jumps at a start: ", restarts), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				const want = ":in : :in ada:new +ada]"
				p := newPaired(t, 1)
				p.east.adaSays(p, "old")
				p.cut()
				rollBack := p.east.image()
				if p.east.SetClock(1, time.Minute); restarts {
					p.east.restart()
					p.east.resume(false)
				} else {
					time.Sleep(5 * time.Second)
					sure(p.east.admin.CorrectClock(t.Context()))(t)
				}
				time.Sleep(10 * time.Second)
				erased := p.east.eraseAda("bank")
				p.east.SetClock(1, 0)
				rollBack()
				p.east.resume(false)
				if p.east.adaSays(p, "new"); !time.Now().Before(erased.Time) {
					t.Fatalf("the erasure of %v is not ahead", erased.Time)
				}
				p.east.clone("bank", "early")
				p.east.replays(erased, want, "early")
				time.Sleep(time.Minute)
				p.west.replays(erased, want, p.east.copies(p, p.west)...)
				p.east.replays(erased, want, "bank", "cloned")
			})
		})
	}
}

// The clocks are right. Both clusters restart between all steps, and the tenant changes sides.
func TestReplayErasesAllOldDataAcrossRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		const want = ":in : :in : :in :]"
		p := newPaired(t, 1)
		restart := func(primary, standby *pairSite) {
			standby.restart()
			primary.restart()
			time.Sleep(10 * time.Second)
			p.settle(primary, standby)
		}
		restart(p.east, p.west)
		p.east.adaSays(p, "first")
		must(t, p.west.switchHere("bank"))
		p.west.adaSays(p, "second")
		restart(p.west, p.east)
		p.west.adaSays(p, "third")
		copies := p.west.copies(p, p.east)
		p.cut()
		rollBack := p.west.image()
		p.west.restart()
		p.west.resume(false)
		erased := p.west.eraseAda("bank")
		rollBack()
		p.west.resume(false)
		p.west.replays(erased, want, "bank", "cloned")
		p.east.restart()
		must(t, p.east.promote("bank"))
		p.east.replays(erased, want, append(copies, "bank")...)
	})
}

// The promoted site is ahead, and the former primary goes on serving.
func TestReplaySparesWhatAFormerPrimaryWritesLater(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.east.adaSays(p, "old")
		time.Sleep(5 * time.Second)
		p.cut()
		p.west.SetClock(1, time.Minute)
		p.west.restart()
		must(t, p.west.promote("bank"))
		erased := p.west.eraseAda("bank")
		p.east.adaSays(p, "new")
		time.Sleep(time.Minute)
		p.east.replays(erased, ":in : :in ada:new +ada]", "bank")
	})
}

// Ada writes in another system after her erasure, but before its time by the wrong clock.
func TestReplaySparesLaterImports(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		p.leadEast(time.Minute)
		erased := p.east.eraseAda("bank")
		time.Sleep(time.Second)
		sure(p.bank.Import(ctx, "room", []client.Record{{Sender: "ada", Body: []byte("new"), OriginalTime: time.Now()}}, client.AppendOptions{}))(t)
		p.east.replays(erased, "ada:new]", "bank")
		_, err := p.bank.EraseUserBefore(ctx, "ada", erased.Time, client.EraseOptions{})
		fails(t, err, "unless the time is trusted")
	})
}

// The lost history's last backup looks later than the one that has Ada's return.
func TestRestoreSparesAReturnedUserAfterAStartFromAnImage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, destination := newPaired(t, 1), newDestination(t)
		p.east.adaSays(p, "old")
		p.cut()
		p.east.backUp(destination)
		rollBack := p.east.image()
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		p.east.resume(false)
		p.east.eraseAda("bank")
		p.east.backUp(destination)
		p.east.SetClock(1, 0)
		rollBack()
		p.east.resume(false)
		p.east.adaSays(p, "new")
		job := backup.NewJob(backup.Config{Admin: p.east.admin, Archive: destination, Name: "job", Hold: time.Hour})
		p.east.restores(destination, uint64(sure(job.Run(t.Context(), true))(t).To), "[k=first :in : :in ada:new +ada]")
	})
}

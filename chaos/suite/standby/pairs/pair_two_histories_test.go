package pairs_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (s *pairSite) signUp(c *client.Client, user, text string) {
	sure(c.SetMembers(s.t.Context(), "room", client.MemberChanges{Set: []client.Member{{User: user}}, Record: &client.Record{Body: []byte("in")}}))(s.t)
	sure(c.Send(s.t.Context(), "room", user, client.Record{Body: []byte(text)}, client.SendOptions{}))(s.t)
}

func TestPairEndsARejoinAfterARollbackToAnEarlierJournal(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		rollBack := p.east.image()
		p.staleWest()
		must(t, p.west.rejoin("bank", false))
		p.settle(p.east, p.west)
		p.put("k", "second")
		p.staleWest()
		var rejoin sync.WaitGroup
		p.between(func(from, to string) { p.east.Net.Narrow(from, to, 5000) })
		rejoin.Go(func() { _ = p.west.rejoin("bank", false) }) // the cut may fail it
		for i := 0; i < 5000 && !p.west.await("bank", "standby").KeepsOldCopy; i++ {
			time.Sleep(time.Millisecond)
		}
		p.between(p.east.Net.Cut)
		rejoin.Wait()
		rollBack()
		p.heal()
		p.west.await("bank", "standby stale: the primary was rolled back")
		fails(t, p.west.rejoin("bank", false), "--discard")
		fails(t, errorOf(p.west.admin.PromoteStandby(t.Context(), &vipkvpb.PromoteStandbyRequest{Tenants: choice("bank")})), "erasures")
		must(t, p.west.promote("bank"))
		p.west.read(p.credential, "second")
	})
}

func TestPairRestoresAndReplacesWithoutTheOtherBranch(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx, shared := newPaired(t, 1), t.Context(), newDestination(t)
		for _, user := range []string{"ada", "bob", "cy"} {
			p.east.signUp(p.bank, user, "old")
		}
		p.east.backUp(shared)
		p.cut()
		must(t, p.west.promote("bank"))
		east, west := sure(p.east.Open(p.credential))(t), sure(p.west.Open(p.credential))(t)
		sent := collide(t, east, west, "ada") + collide(t, east, west, "cy")
		p.west.signUp(west, "ada", "new")
		at := p.west.set(p.credential, "west")
		p.east.erase("ada") // its timestamp is later than "new", as with a clock that is ahead
		p.east.backUp(shared)
		p.west.backUp(shared)
		p.west.restores(shared, at, "[k=west :in : :in bob:old :in cy:old "+strings.Repeat("bob:hi ", sent)+":in ada:new +ada +bob +cy]")

		p.heal()
		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		warns := func(want bool) {
			source := sure(restore.FromCluster(ctx, p.east.admin, "bank", 0))(t)
			defer source.Close()
			if got := fmt.Sprint(source.Warnings); strings.Contains(got, "repeat the erasures") != want {
				t.Errorf("got the warnings %s", got)
			}
		}
		warns(true)
		must(t, p.east.rejoin("bank", false))
		p.settle(p.west, p.east)
		warns(false)
		p.east.clone("bank-lost", "second")
		sure(p.east.admin.DeleteTenant(ctx, "bank-lost"))(t)
		p.east.awaitTenants(2)
		p.west.erase("bob")
		must(t, p.east.switchHere("bank"))
		must(t, p.west.remove("bank", false))
		sure(p.east.admin.ReplaceTenant(ctx, "bank", "second"))(t)
		p.east.awaitContents("bank", "cy:hi +cy]")
	})
}

// collide lets a user write in one copy and Bob in another, until two messages have the same number and millisecond.
func collide(t *testing.T, own, bobs *client.Client, user string) (sent int) {
	sendMs := func(c *client.Client, user string) int64 {
		return proto.Timestamp(sure(c.Send(t.Context(), "room", user, client.Record{Body: []byte("hi")}, client.SendOptions{}))(t).Version).Physical()
	}
	for a, b := int64(0), int64(1); a != b; sent++ {
		if time.Sleep(time.Second + 137*time.Microsecond); sent == 100 {
			t.Fatal("no two messages have got the same millisecond")
		}
		var both sync.WaitGroup
		both.Go(func() { a = sendMs(own, user) })
		both.Go(func() { b = sendMs(bobs, "bob") })
		both.Wait()
	}
	return sent
}

// East's lost writes reach west by a clone and an export, and its erasure by a backup after a second promotion.
func TestPairTellsRecordsApartInAllCopies(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx, shared := newPaired(t, 1), t.Context(), newDestination(t)
		p.east.signUp(p.bank, "bob", "old")
		p.east.signUp(p.bank, "cy", "old")
		p.east.backUp(shared)
		p.cut()
		must(t, p.west.promote("bank"))
		east, west := sure(p.east.Open(p.credential))(t), sure(p.west.Open(p.credential))(t)
		sent := collide(t, east, west, "cy")
		var file bytes.Buffer
		sure(export.Tenant(ctx, east, &file))(t)
		_, _, err := sure(export.NewReader(&file))(t).Import(ctx, p.west.admin, "imported", "")
		must(t, err)
		source := sure(restore.FromCluster(ctx, p.east.admin, "bank", 0))(t)
		sure(source.Into(ctx, p.west.admin, restore.Target{Name: "cloned"}))(t)
		source.Close()
		at := p.west.set(p.credential, "first")
		p.west.backUp(shared)

		p.heal()
		p.east.await("bank", "superseded")
		p.cut()
		must(t, p.east.force())
		p.east.erase("cy")
		p.east.backUp(shared)
		p.east.powerOff()
		bobs, cys := strings.Repeat("bob:hi ", sent), strings.Repeat("cy:hi ", sent)
		p.west.restores(shared, at, "[k=first :in bob:old :in : "+bobs+"+bob]")

		must(t, p.west.remove("bank", true))
		p.west.erase("bob")
		for _, other := range []string{"imported", "cloned"} {
			sure(p.west.admin.ReplaceTenant(ctx, "bank", other))(t)
			p.west.has("bank", "[k=first :in : :in cy:old "+cys+"+cy]")
			sure(p.west.admin.ResumeTenant(ctx, other))(t)
			sure(p.west.admin.ReplaceTenant(ctx, "bank", other))(t)
		}
	})
}

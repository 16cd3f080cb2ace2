package bubble_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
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
		sendMs := func(c *client.Client, user string) int64 {
			return proto.Timestamp(sure(c.Send(ctx, "room", user, client.Record{Body: []byte("hi")}, client.SendOptions{}))(t).Version).Physical()
		}
		sent := 0
		for _, user := range []string{"ada", "cy"} {
			for inEast, inWest := int64(0), int64(1); inEast != inWest; sent++ {
				if time.Sleep(time.Second + 137*time.Microsecond); sent == 100 {
					t.Fatal("no two messages have got the same millisecond")
				}
				var both sync.WaitGroup
				both.Go(func() { inEast = sendMs(east, user) })
				both.Go(func() { inWest = sendMs(west, "bob") })
				both.Wait()
			}
		}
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
		source := sure(restore.FromCluster(ctx, p.east.admin, "bank-lost", 0))(t)
		sure(source.Into(ctx, p.east.admin, restore.Target{Name: "second"}))(t)
		source.Close()
		sure(p.east.admin.DeleteTenant(ctx, "bank-lost"))(t)
		p.east.awaitTenants(2)
		p.west.erase("bob")
		must(t, p.east.switchHere("bank"))
		must(t, p.west.remove("bank", false))
		fails(t, errorOf(p.east.admin.ReplaceTenant(ctx, "bank", "second")), "both sites may have served")
		p.east.awaitContents("second", "cy:hi +cy]")
	})
}

package pairs_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/proto/keys"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (s *pairSite) awaitContents(name, want string) {
	s.t.Helper()
	s.until(want, func() string { time.Sleep(time.Second); return s.contents(name) })
}

func (s *pairSite) awaitTenants(n int) {
	s.t.Helper()
	s.until(fmt.Sprint("has ", n), func() string { return fmt.Sprint("has ", len(sure(s.admin.ListTenants(s.t.Context()))(s.t))) })
}

func (s *pairSite) erase(user string) {
	sure(s.admin.EraseUser(s.t.Context(), "bank", user, client.EraseOptions{}))(s.t)
}

// listsLost requires the list of bank's lost writes.
func (s *pairSite) listsLost(want string, wantWhole bool) {
	s.t.Helper()
	var got []string
	losses := sure(sites.Losses(s.t.Context(), s.admin, "bank"))(s.t)
	whole := sure(losses[0].Each(s.t.Context(), s.admin, func(c *vipkvpb.Change) error {
		if c.Member == nil {
			got = append(got, fmt.Sprint(proto.Word(c.Kind), " ", string(c.Key), c.Record.GetSeq()))
		}
		return nil
	}))(s.t)
	if len(losses) != 1 || strings.Join(got, ", ") != want || whole != wantWhole {
		s.t.Errorf("%v has %q, whole: %t; want %s", losses, got, whole, want)
	}
}

func TestPairErasuresAndShredsReachBothBranches(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1, withShortHistory), t.Context()
		say := func(user, text string) {
			sure(p.bank.Send(ctx, "room", user, client.Record{Body: []byte(text)}, client.SendOptions{}))(t)
		}
		sure(p.bank.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}, {User: "cy"}, {User: "dan"}},
			Record: &client.Record{Body: []byte("made")}}))(t)
		say("ada", "a")
		say("cy", "c")
		say("dan", "d")
		p.put("gone", "1")
		p.cut()
		say("bob", "lost") // west has no message of Bob
		p.put("k", "lost")
		sure(p.bank.Delete(ctx, []byte("gone"), client.DeleteOptions{}))(t)
		p.east.erase("ada")
		must(t, p.west.promote("bank"))
		p.west.erase("bob")
		p.heal()
		loser := p.east.await("bank", "superseded")
		p.west.awaitContents("bank", "[gone=1 k=first :made : cy:c dan:d +cy +dan]")
		time.Sleep(2 * pairHistory)
		p.east.listsLost("delete gone0, put k0, redact room2, append room5", true)
		sure(sites.KeepLost(ctx, p.east.admin, loser))(t)
		must(t, p.east.rejoin("bank", false))
		p.east.awaitContents("bank-lost", "[k=lost :made : cy:c dan:d : +cy +dan]")
		p.settle(p.west, p.east)
		p.east.listsLost("put k0, redact room2, append room5", false)

		// The clone's cluster is down during an erasure, and the clone then refuses it.
		sure(p.east.admin.SuspendTenant(ctx, "bank-lost"))(t)
		p.east.powerOff()
		p.west.erase("cy")
		p.east.powerOn()
		p.west.awaitProblem("erasures do not reach its clone bank-lost")
		sure(p.east.admin.ResumeTenant(ctx, "bank-lost"))(t)
		p.east.awaitContents("bank-lost", ": : dan:d : +dan]")

		p.settle(p.west, p.east)
		must(t, p.east.switchHere("bank"))
		sure(p.bank.Redact(ctx, "room", 4))(t)
		p.east.awaitContents("bank-lost", "dan: : +dan]")

		p.settle(p.east, p.west)
		must(t, p.west.switchHere("bank"))
		p.cut()
		must(t, p.west.remove("bank", true))
		sure(p.west.admin.ShredTenant(ctx, "bank", 0))(t)
		p.heal()
		p.east.awaitTenants(0)
	})
}

func TestPairRevivesNoShreddedTenant(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		for _, name := range []string{"promoted", "unpaired"} {
			sure(p.east.NewTenant(ctx, name))(t)
			must(t, p.east.add(name))
			p.west.await(name, "standby following;")
		}
		p.cut()
		must(t, p.west.promote("promoted"))
		must(t, p.east.remove("", true))
		sure(p.east.admin.ShredTenant(ctx, "bank", 0))(t)
		sure(p.east.admin.ShredTenant(ctx, "promoted", 0))(t)
		p.heal()
		p.west.await("bank", "unpaired")
		p.west.await("unpaired", "standby stale")
		p.west.await("promoted", "primary")
		p.west.awaitTenants(2)
	})
}

// The clone outlasts the history, while transfers between two ranges go on.
func TestPairClonesTheStandby(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1, withShortHistory), t.Context()
		sure(p.east.SplitAndWait(ctx, "bank", []byte("m")))(t)
		digest := func(s *pairSite, name string, at uint64) (string, uint64) {
			source, d := sure(restore.FromCluster(ctx, s.admin, name, at))(t), restore.NewDigest()
			defer source.Close()
			must(t, source.Copy(ctx, d))
			return d.Sum(), source.Origin.At
		}
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for i := range 300 {
				value := fmt.Append(nil, i)
				if _, err := p.bank.Commit(ctx, client.Transaction{Mutations: []client.Mutation{{Key: []byte("a"), Value: value}, {Key: []byte("z"), Value: value}},
					Appends: []client.Append{{Stream: "log", Records: []client.Record{{Body: value}}}}}); err != nil {
					t.Error(err)
					return
				}
				time.Sleep(17 * time.Millisecond)
			}
		})
		for range 10 {
			time.Sleep(330 * time.Millisecond)
			got, at := digest(p.west, "bank", 0)
			if want, _ := digest(p.east, "bank", at); got != want {
				t.Errorf("the sides differ at %d", at)
			}
		}
		source := sure(restore.FromCluster(ctx, p.west.admin, "bank", 0))(t)
		want, _ := digest(p.east, "bank", source.Origin.At)
		time.Sleep(2 * pairHistory)
		sure(source.Into(ctx, p.west.admin, restore.Target{Name: "drill"}))(t)
		source.Close()
		if got, _ := digest(p.west, "drill", 0); got != want {
			t.Error("the clone differs")
		}
		p.west.read(p.credential, notPrimary)
		p.settle(p.east, p.west)

		time.Sleep(3 * time.Minute)
		old := sure(restore.FromCluster(ctx, p.west.admin, "bank", source.Origin.At))(t)
		if _, gone := errors.AsType[*rpcerr.BelowSafePointError](old.Copy(ctx, restore.NewDigest())); !gone {
			t.Error("a time was read whose versions the primary has collected")
		}
		old.Close()
		p.cut()
		want, later := digest(p.east, "bank", 0)
		time.Sleep(2 * pairHistory)
		if got, _ := digest(p.west, "bank", 0); got != want {
			t.Error("the sides differ without the link")
		}
		fails(t, errorOf(restore.FromCluster(ctx, p.west.admin, "bank", later+1<<30)), "only up to")
	})
}

// The promoted standby has the primary's head, which rules out redactions. The record lies in another range than that head.
func TestPairRepeatedRedactionLeavesTheBadge(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		sure(p.bank.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))(t)
		sure(p.bank.Append(ctx, "room", slices.Repeat([]client.Record{{Body: []byte("hi")}}, 299), client.AppendOptions{}))(t)
		sure(p.bank.MarkRead(ctx, "room", "ada", 290, client.MarkReadOptions{}))(t)
		p.cut()
		sure(p.bank.Redact(ctx, "room", 292))(t)
		must(t, p.west.promote("bank"))
		id := proto.TenantID(sure(p.west.admin.GetTenant(ctx, "bank"))(t).Id)
		sure(p.west.admin.SplitRange(ctx, keys.StreamRecord(id, []byte("room"), 295)))(t)
		west := sure(p.west.Open(p.credential))(t)
		bubbletest.ExpectBadges(t, west, "room 10 hi")
		p.heal()
		p.west.awaitContents("bank", ":hi : :hi")
		bubbletest.ExpectBadges(t, west, "room 9 hi")
	})
}

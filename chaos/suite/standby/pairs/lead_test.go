package pairs_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const lead = 8 * time.Hour

// dated returns a record whose client id is made now, by a correct clock.
func dated(id string) client.Record { return client.Record{ClientID: id, ClientIDTime: time.Now()} }

// wantAppend appends a record to the stream room. want is "new", "duplicate" or "refused".
func wantAppend(t *testing.T, c *client.Client, r client.Record, want string) {
	t.Helper()
	sure(c.Head(t.Context(), "room"))(t) // reconnects, so that the append is not in doubt
	appended, err := c.Append(t.Context(), "room", []client.Record{r}, client.AppendOptions{})
	got := "new"
	if outside, ok := errors.AsType[*rpcerr.RequestOutsideWindowError](err); ok && outside.ClientId {
		got = "refused"
	} else if must(t, err); appended.Duplicate {
		got = "duplicate"
	}
	if got != want {
		t.Fatalf("the id %s is %s, want %s: %v", r.ClientID, got, want, err)
	}
}

// advance gives a cluster a lead, and waits until its nodes know it.
func advance(t *testing.T, admin *client.Admin, by time.Duration) {
	t.Helper()
	sure(admin.AdvanceClock(t.Context(), time.Now().Add(by)))(t)
	time.Sleep(3 * time.Second)
}

func TestDatedClientIDsAreAcceptedOnceUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, ctx := options(t), t.Context()
		o.Tune = func(n *node.Tunables) { n.TickInterval, n.HeartbeatInterval = time.Second, time.Second } // idle time costs less
		c := sure(bubble.New(ctx, 1, o))(t)
		defer func() { must(t, c.Close()) }()
		acme, admin := sure(c.Tenant(ctx, "acme"))(t), sure(c.Admin(ctx))(t)
		boot := func(ahead time.Duration) {
			c.PowerLoss(1)
			c.SetClock(1, ahead)
			must(t, c.Start(1))
			must(t, c.WaitHealthy(ctx, 1))
		}
		before := dated("before")
		wantAppend(t, acme, before, "new")
		boot(lead)
		c.SetClock(1, 0)
		time.Sleep(3 * time.Second)
		sure(admin.CorrectClock(ctx))(t)
		time.Sleep(3 * time.Second)

		after := dated("after")
		wantAppend(t, acme, before, "refused")
		wantAppend(t, acme, after, "new")
		wantAppend(t, acme, client.Record{ClientID: "ahead", ClientIDTime: time.Now().Add(lead - time.Minute)}, "refused")
		day := 24 * time.Hour
		sure(acme.Append(ctx, "room", []client.Record{dated("remembered")}, client.AppendOptions{Remember: time.Hour}))(t)
		sure(acme.Append(ctx, "room", []client.Record{{ClientID: "offline", ClientIDTime: before.ClientIDTime}}, client.AppendOptions{Remember: day}))(t)
		sure(acme.Commit(ctx, client.Transaction{Appends: []client.Append{{Stream: "room", Records: []client.Record{dated("commit")}}}}))(t)
		must(t, sure(acme.BatchAppend(ctx, []client.Append{{Stream: "room", Records: []client.Record{dated("batch")}}}, client.BatchAppendOptions{}))(t)[0].Err)

		boot(0)
		sure(admin.CorrectClock(ctx))(t) // this is no jump
		s := sure(admin.Status(ctx))(t)
		if strings.Contains(fmt.Sprint(s.Problems), "time") || !strings.Contains(fmt.Sprint(s.Warnings), "a lead of 7h59m") || (lead-time.Duration(s.LeadMs)*time.Millisecond).Abs() > time.Minute {
			t.Errorf("the status has the lead %d, the warnings %q and the problems %q", s.LeadMs, s.Warnings, s.Problems)
		}
		wantAppend(t, acme, before, "refused")
		time.Sleep(time.Until(after.ClientIDTime.Add(10*time.Minute - 5*time.Second)))
		wantAppend(t, acme, after, "duplicate")
		time.Sleep(10 * time.Second)
		wantAppend(t, acme, after, "refused")

		last := dated("last")
		wantAppend(t, acme, last, "new")
		advance(t, admin, 2*lead)
		wantAppend(t, acme, last, "refused")
		wantAppend(t, acme, dated("next"), "new")
	})
}

func TestConversationsAcceptDatedClientIDsUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := sure(bubble.New(t.Context(), 1, options(t)))(t), t.Context()
		defer func() { must(t, c.Close()) }()
		acme := sure(c.Tenant(ctx, "acme"))(t)
		advance(t, sure(c.Admin(ctx))(t), lead)
		join := func(user string) client.MemberChanges {
			return client.MemberChanges{Set: []client.Member{{User: user}}, Record: new(dated(user))}
		}
		sure(acme.SetMembers(ctx, "room", join("ada")))(t)
		sure(acme.SetMembersIf(ctx, "room", join("bob"), client.MemberCondition{User: "bob"}))(t)
		sure(acme.Send(ctx, "room", "ada", dated("hello"), client.SendOptions{}))(t)
	})
}

func TestPairSwitchesUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		before := dated("before")
		wantAppend(t, p.bank, before, "new")
		advance(t, p.east.admin, lead)
		pending := dated("pending")
		wantAppend(t, p.bank, pending, "new")
		p.west.await("bank", "--advance-clock")
		fails(t, p.west.switchHere("bank"), "--advance-clock")
		sure(p.west.admin.SwitchStandby(t.Context(), &vipkvpb.SwitchStandbyRequest{Tenants: choice("bank"), AdvanceClock: true}))(t)
		p.settle(p.west, p.east)
		wantAppend(t, p.bank, before, "refused")
		wantAppend(t, p.bank, pending, "duplicate")
		must(t, p.east.switchHere("bank"))
		p.settle(p.east, p.west)
		wantAppend(t, p.bank, before, "refused")
		wantAppend(t, p.bank, pending, "duplicate")
	})
}

// The tenant's time jumps as it changes sides, although neither cluster's does.
func TestDatedClientIDIsNotRepeatedOnAStandbyWithALead(t *testing.T) {
	for name, takeOver := range map[string]func(*paired) error{
		"switch":    func(p *paired) error { return p.west.switchHere("bank") },
		"promotion": func(p *paired) error { p.cut(); p.east.powerOff(); return p.west.promote("bank") },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				p := newPaired(t, 1)
				advance(t, p.west.admin, lead)
				before := dated("before")
				wantAppend(t, p.bank, before, "new")
				must(t, takeOver(p))
				time.Sleep(3 * time.Second)
				bank := sure(p.west.Open(p.credential))(t)
				wantAppend(t, bank, before, "refused")
				wantAppend(t, bank, dated("after"), "new")
			})
		})
	}
}

func TestCloneOfAStandbyHasItsPositionUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		drill := func(value string) error {
			sure(p.bank.Get(ctx, []byte("k")))(t)
			p.put("k", value)
			time.Sleep(2 * time.Second)
			from, err := restore.FromCluster(ctx, p.west.admin, "bank", 0)
			if err != nil {
				return err
			}
			defer from.Close()
			sure(from.Into(ctx, p.west.admin, restore.Target{Name: value}))(t)
			p.west.read(sure(p.west.admin.CreateCredential(ctx, client.Owner{Tenant: value}, ""))(t).Credential, value)
			return nil
		}
		advance(t, p.east.admin, 9*time.Second)
		must(t, drill("near"))
		advance(t, p.east.admin, lead)
		err := drill("far")
		fails(t, err, "--advance-to ")
		_, to, _ := strings.Cut(err.Error(), "--advance-to ")
		to, _, _ = strings.Cut(to, "`")
		time.Sleep(time.Minute)
		sure(p.west.admin.AdvanceClock(ctx, sure(time.Parse(time.RFC3339, to))(t)))(t)
		time.Sleep(3 * time.Second)
		must(t, drill("advanced"))
	})
}

// Restores and reports compare a tenant's creation with timestamps.
func TestCloneOfAStandbyWaitsForAChosenTimeUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		advance(t, p.east.admin, 9*time.Second)
		p.put("k", "chosen")
		at := sure(p.bank.Get(ctx, []byte("k")))(t).Version
		p.put("k", "later")
		time.Sleep(2 * time.Second)
		from := sure(restore.FromCluster(ctx, p.west.admin, "bank", uint64(at)))(t)
		defer from.Close()
		sure(from.Into(ctx, p.west.admin, restore.Target{Name: "copy"}))(t)
		p.west.read(sure(p.west.admin.CreateCredential(ctx, client.Owner{Tenant: "copy"}, ""))(t).Credential, "chosen")
	})
}

func TestTenantIsCreatedAtTheClusterTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := sure(bubble.New(t.Context(), 1, options(t)))(t), t.Context()
		defer func() { must(t, c.Close()) }()
		admin := sure(c.Admin(ctx))(t)
		advance(t, admin, lead)
		now := proto.Timestamp(sure(sure(c.Tenant(ctx, "acme"))(t).Begin(ctx))(t))
		if age := now.Physical() - sure(admin.GetTenant(ctx, "acme"))(t).CreatedMs; max(age, -age) > 1000 {
			t.Errorf("the new tenant is %d ms old", age)
		}
	})
}

func TestShredReportHasTheCalendarUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := sure(bubble.New(t.Context(), 1, options(t)))(t), t.Context()
		defer func() { must(t, c.Close()) }()
		admin := sure(c.Admin(ctx))(t)
		advance(t, admin, lead)
		created := time.Now()
		sure(c.NewTenant(ctx, "acme"))(t)
		time.Sleep(20 * time.Second)
		deleted := time.Now()
		report, _, err := shredreport.Open(sure(admin.ShredTenant(ctx, "acme", 0))(t))
		must(t, err)
		if report.Created.Sub(created).Abs() > 2*time.Second || report.Deleted.Sub(deleted).Abs() > 2*time.Second {
			t.Errorf("the tenant lived from %v to %v, and its report says from %v to %v", created, deleted, report.Created, report.Deleted)
		}
	})
}

// The authority that both clusters share was made under the primary's lead. A new credential of the standby's cluster must name it.
func TestPairSharesAnAuthorityThatWasMadeUnderALead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, o := t.Context(), options(t)
		east := asPairSite(t, "east", sure(bubble.New(ctx, 1, o))(t))
		advance(t, east.admin, lead)
		sure(east.admin.ReplaceAuthority(ctx))(t)
		time.Sleep(150 * time.Second)
		o = options(t)
		o.Neighbor = east.Cluster
		west := asPairSite(t, "west", sure(bubble.New(ctx, 1, o))(t))
		must(t, east.pair(west))
		var names []string
		for _, site := range []*pairSite{east, west} {
			names = append(names, sure(credential.Parse(sure(site.NewTenant(ctx, site.name))(t)))(t).Authority)
		}
		if names[0] == "" || names[0] != names[1] {
			t.Errorf("new credentials name the authorities %q", names)
		}
	})
}

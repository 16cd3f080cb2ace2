package pairs_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// awaitReadiness waits until "ready BOOL: PROBLEMS; UNPROTECTED" contains a text.
func (s *pairSite) awaitReadiness(want string) {
	s.t.Helper()
	s.until(want, func() string {
		sum := sure(s.admin.CheckStandby(s.t.Context(), ""))(s.t).Summary
		return fmt.Sprintf("ready %t: %s; %s", sum.Readiness.GetReady(), strings.Join(sum.Readiness.GetProblems(), ","), sites.Unprotected(sum))
	})
}

func (s *pairSite) resume(lift bool) {
	sure(s.admin.ResumeStandby(s.t.Context(), &vipkvpb.ResumeStandbyRequest{Tenants: choice(""), LiftMaxLag: lift}))(s.t)
}

func (s *pairSite) restart() {
	s.powerOff()
	s.powerOn()
}

func (p *paired) putLarge(count int) {
	value := make([]byte, 500_000)
	for i := range count {
		_, _ = rand.Read(value)
		p.put(fmt.Sprint("large", i), string(value))
	}
}

func TestPairSaysWhatItLacks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		both := func(want string) {
			p.east.awaitReadiness(want)
			p.west.awaitReadiness(want)
		}
		both("ready true")
		p.east.Net.Firewall(p.east.Addr(1), p.west.Addr(1), true)
		p.west.awaitReadiness("ready false: the link works in one direction only: east does not reach west")
		p.east.Net.Firewall(p.east.Addr(1), p.west.Addr(1), false)
		job := &vipkvpb.BeginBackupRequest{Job: "daily", Destination: "there", Owner: "test", HoldMs: time.Hour.Milliseconds()}
		sure(p.east.admin.BeginBackup(ctx, job))(t)
		both("ready false: tenant bank: west has no backup job")
		sure(p.west.admin.BeginBackup(ctx, job))(t)
		both("ready true")
		p.east.until("1", func() string { return fmt.Sprint(sure(p.east.Metric(ctx, 1, "vipkv_standby_ready"))(t)) })

		must(t, p.east.add(""))
		source := sure(restore.FromCluster(ctx, p.east.admin, "bank", 0))(t)
		sure(source.Into(ctx, p.east.admin, restore.Target{Name: "branch"}))(t)
		source.Close()
		p.east.awaitReadiness("ready false: tenant branch: restores, clones and imports")
		p.cut()
		p.west.restart()
		p.west.awaitReadiness("only on east, without a standby: branch")
	})
}

func TestPairDoesNotSwitchToAFullDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		full := false
		p := newPaired(t, 1, func(_ string, o *bubble.Options) {
			o.WrapFS = func(_ int, fs engine.FS) engine.FS { return faultfs.NewSmallFS(fs, 400<<20) }
			o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) {
				if n.DiskReserveBytes = bubbletest.SmallReserve; full {
					n.DiskReserveBytes = 400 << 20
				}
			}
		})
		must(t, p.west.Stop(1))
		full = true
		must(t, p.west.Start(1))
		if got := p.east.await("bank", "too full"); got.Promotable {
			t.Error(got)
		}
		fails(t, p.west.switchHere("bank"), "too full")
	})
}

func TestPairPromotesPastAWrongClock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.east.SetClock(1, time.Hour)
		p.east.restart()
		sure(p.bank.Get(t.Context(), []byte("k")))(t) // a write on the broken connection, with an id of the old time, would stay in doubt
		p.put("k", "second")
		p.east.await("bank", "cannot take over: its time is")
		p.cut()
		p.east.powerOff()
		fails(t, p.west.promote("bank"), "--advance-clock")
		p.west.await("bank", "standby following")
		sure(p.west.admin.PromoteStandby(t.Context(), &vipkvpb.PromoteStandbyRequest{Tenants: choice(""), AcceptLoss: true, AdvanceClock: true}))(t)
		p.west.read(p.credential, "second")
		p.put("k", "third")
		p.west.read(p.credential, "third")
	})
}

func TestPairPromotesASupersededCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.cut()
		p.put("k", "second")
		must(t, p.west.promote("bank"))
		p.east.Net.Firewall(p.east.Addr(1), p.west.Addr(1), true)
		p.heal()
		parted := p.east.await("bank", "superseded").LostAfter
		p.west.powerOff()
		fails(t, errorOf(p.east.admin.ResumeTenant(t.Context(), "bank")), "not the primary")
		fails(t, p.east.promote("bank"), "--force")
		sure(p.east.admin.PromoteStandby(t.Context(), &vipkvpb.PromoteStandbyRequest{Tenants: choice("bank"), AcceptLoss: true, Force: true}))(t)
		p.east.read(p.credential, "second")
		p.put("k", "third")
		p.east.Net.Firewall(p.east.Addr(1), p.west.Addr(1), false)
		p.west.powerOn()
		if got := p.west.await("bank", "superseded").LostAfter; got != parted {
			t.Errorf("the histories have parted at %d, not at %d", parted, got)
		}
		must(t, p.west.rejoin("bank", true))
		p.settle(p.east, p.west)
	})
}

func TestPairKeepsACopyDuringARejoin(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *paired){
		"completed": func(t *testing.T, p *paired) {
			p.settle(p.east, p.west)
			p.west.awaitTenants(1)
			must(t, p.west.switchHere("bank"))
			p.west.read(p.credential, "second")
		},
		"promoted": func(t *testing.T, p *paired) {
			p.east.powerOff()
			must(t, p.west.promote(""))
			p.west.awaitTenants(1)
			p.west.read(p.credential, "first")
			p.east.powerOn()
			p.east.await("bank", "superseded")
			must(t, p.east.rejoin("bank", true))
			p.settle(p.west, p.east)
		},
		"removed": func(t *testing.T, p *paired) {
			must(t, p.west.remove("bank", true))
			p.west.awaitTenants(0)
			p.east.await("bank", "unpaired")
		},
		"deleted first": func(t *testing.T, p *paired) {
			st := sure(p.west.admin.RejoinStandby(t.Context(), &vipkvpb.RejoinStandbyRequest{Tenants: choice("bank"), DeleteFirst: true}))(t)
			if st.Tenants[0].KeepsOldCopy || st.Tenants[0].Promotable {
				t.Error(st)
			}
			p.settle(p.east, p.west)
			p.west.awaitTenants(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				p := newPaired(t, 1)
				rollBack := p.west.image()
				p.putLarge(1)
				p.put("k", "second")
				time.Sleep(5 * time.Second)
				rollBack()
				p.west.await("bank", "standby stale")
				p.east.Net.Narrow(p.east.Addr(1), p.west.Addr(1), 25_000)
				must(t, p.west.rejoin("bank", false))
				p.west.restart()
				must(t, p.west.rejoin("bank", false))
				time.Sleep(6 * time.Second)
				if own, theirs := p.west.await("bank", "standby copying;"), p.east.await("bank", "primary copying;"); !own.Promotable || !theirs.Promotable {
					t.Fatal(own, theirs)
				}
				fails(t, p.west.switchHere("bank"), "unfinished")
				end(t, p)
			})
		})
	}
}

func TestPairBacksUpAndErasesAfterThePromotionOfAKeptCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		sure(p.bank.Append(ctx, "log", []client.Record{{Body: []byte("secret")}}, client.AppendOptions{}))(t)
		p.cut()
		must(t, p.west.promote("bank"))
		p.heal()
		loser := p.east.await("bank", "superseded")
		sure(sites.KeepLost(ctx, p.east.admin, loser))(t)
		must(t, p.east.rejoin("bank", false))
		p.west.powerOff()
		sure(p.east.admin.PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: choice("bank"), AcceptLoss: true, Force: true}))(t)
		listed := sure(p.east.admin.ListBackupTenants(ctx, &vipkvpb.ListBackupTenantsRequest{Names: []string{"bank"}}))(t).Tenants[0]
		if listed.Id != loser.Id || listed.Elsewhere || listed.PrimarySince == 0 || listed.BranchedAt != loser.LostAfter {
			t.Errorf("a backup job does not see the promotion: %v", listed)
		}
		p.east.awaitContents("bank-lost", "secret")
		sure(p.bank.Redact(ctx, "log", 1))(t)
		time.Sleep(15 * time.Second)
		if got := p.east.contents("bank-lost"); strings.Contains(got, "secret") {
			t.Errorf("the redaction has not reached the clone: %s", got)
		}
		p.west.powerOn()
		p.west.await("bank", "superseded")
		must(t, p.west.rejoin("bank", true))
		p.settle(p.east, p.west)
		must(t, p.west.remove("bank", false))
		sure(p.east.admin.ShredTenant(ctx, "bank", 0))(t)
		p.east.awaitTenants(0)
	})
}

func TestPairCatchesUpOnANarrowLink(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.cut()
		p.putLarge(4)
		last := sure(p.bank.Put(t.Context(), []byte("k"), nil, client.PutOptions{}))(t).Version
		p.between(func(from, to string) { p.east.Net.Narrow(from, to, 20_000) })
		p.heal()
		time.Sleep(2 * time.Minute)
		if got := p.west.await("bank", "standby following"); got.Position < last {
			t.Errorf("%v lacks the write at %d", got, last)
		}
	})
}

func TestPairBoundsTheLoss(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 3), t.Context()
		bound := func(ms int64) error {
			return errorOf(p.east.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice(""), MaxLagMs: &ms}))
		}
		writeUntilRefused := func(standby *pairSite) {
			for range 50 { // on a sound link, no write waits
				began := time.Now()
				if p.put("k", "accepted"); time.Since(began) > 900*time.Millisecond {
					t.Errorf("a write took %v", time.Since(began))
				}
				time.Sleep(100 * time.Millisecond)
			}
			for p.cut(); ; time.Sleep(200 * time.Millisecond) {
				if _, err := p.bank.Put(ctx, []byte("k"), []byte("accepted"), client.PutOptions{}); rpcerr.IsStandbyBehind(err) {
					return
				} else if lag := standby.await("bank", "standby").LagMs; err != nil || lag > 5200 {
					t.Fatalf("a write at a lag of %d ms: %v", lag, err)
				}
			}
		}
		fails(t, bound(100), "from 5 s")
		must(t, bound(5000))
		writeUntilRefused(p.west)
		p.east.awaitProblem("writes are refused")
		p.east.resume(false)
		fails(t, errorOf(p.bank.Put(ctx, []byte("k"), []byte("refused"), client.PutOptions{})), "more than 5s behind")
		p.east.read(p.credential, "accepted")
		p.east.resume(true)
		p.put("k", "lifted")
		p.heal()
		p.east.until("true", func() string { return fmt.Sprint(p.east.await("bank", "primary").MaxLagEnforced) })
		must(t, p.west.switchHere(""))
		p.put("k", "switched")
		sure(p.west.NewTenant(ctx, "later"))(t)
		if got := p.west.await("later", "primary"); got.MaxLagMs != 5000 {
			t.Error(got)
		}
		writeUntilRefused(p.east)
		must(t, p.east.promote("bank"))
		p.west.powerOff()
		time.Sleep(6 * time.Second)
		p.put("k", "promoted")
		p.east.read(p.credential, "promoted")
	})
}

func TestPairResumesAllAndLiftsNoSuspension(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		suspended := sure(p.east.NewTenant(t.Context(), "other"))(t)
		sure(p.east.admin.SuspendTenant(t.Context(), "other"))(t)
		must(t, p.east.add("other"))
		p.cut()
		p.east.restart()
		p.east.await("bank", "waiting")
		p.east.resume(false)
		p.east.read(p.credential, "first")
		p.east.read(suspended, "suspended")
	})
}

func TestPairKeepsItsAddresses(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		stored := func() string { return fmt.Sprint(sure(p.east.admin.StandbyStatus(ctx, ""))(t).Summary.PeerAddresses) }
		pair := func(east, west []string) error {
			return sites.Pair(ctx, sites.Site{Name: "east", Admin: p.east.admin, Addresses: east}, sites.Site{Name: "west", Admin: p.west.admin, Addresses: west})
		}
		given := []string{p.west.Addr(1) + ":9", p.west.Addr(1) + ":2"}
		must(t, pair(nil, given))
		must(t, pair(nil, nil))
		fails(t, pair([]string{p.east.Addr(1) + ":9"}, given[1:]), "does not reach")
		if stored() != fmt.Sprint(given) {
			t.Errorf("east has %s, want %s", stored(), given)
		}
		sure(p.west.Add())(t)
		p.east.until(p.west.Addr(2), stored)
	})
}

func TestPairNeedsThePeersRootKey(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		oldKey := func() string {
			k := sure(p.east.admin.ListRootKeys(ctx))(t)[0]
			return fmt.Sprint(k.State, " ", k.NeededBy)
		}
		root := sure(encryption.AddRootKey(p.east.Keyfile()))(t)
		p.east.restart()
		p.west.restart()
		time.Sleep(5 * time.Second)
		must(t, p.east.admin.ActivateRootKey(ctx, root.ID))
		p.east.until("NEEDED west", oldKey)
		must(t, p.west.admin.ActivateRootKey(ctx, root.ID))
		p.east.until("UNUSED", oldKey)
		p.cut()
		p.east.until("NEEDED west", oldKey)
	})
}

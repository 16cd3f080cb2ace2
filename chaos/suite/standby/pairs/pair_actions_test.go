package pairs_test

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

func TestPairOperatorsActOnThePrimary(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx, owner := newPaired(t, 1), t.Context(), client.Owner{Tenant: "bank"}
		spare := sure(p.east.admin.CreateCredential(ctx, owner, ""))(t)
		time.Sleep(time.Second)
		for _, action := range []func(*client.Admin) error{
			func(a *client.Admin) error { return errorOf(a.CreateCredential(ctx, owner, "")) },
			func(a *client.Admin) error { return a.RevokeCredential(ctx, owner, spare.Info.Id) },
			func(a *client.Admin) error { return a.SetRole(ctx, "bank", writerOf("")) },
			func(a *client.Admin) error {
				return errorOf(a.SetQuota(ctx, "bank", client.QuotaChange{StorageBytes: new(uint64(1 << 30))}))
			},
			func(a *client.Admin) error { return a.SetTenantRetention(ctx, "bank", time.Hour) },
			func(a *client.Admin) error { return a.SetTenantHistory(ctx, "bank", 2*time.Hour) },
			func(a *client.Admin) error { return errorOf(a.EraseUser(ctx, "bank", "ann", client.EraseOptions{})) },
			func(a *client.Admin) error { return errorOf(a.SuspendTenant(ctx, "bank")) },
		} {
			fails(t, action(p.west.admin), "not the primary of tenant")
			must(t, action(p.east.admin))
		}
		settings := func(s *pairSite) string {
			bank := sure(s.admin.GetTenant(ctx, "bank"))(t)
			return fmt.Sprint(bank.Phase, bank.KeepMs, sure(s.admin.ListCredentials(ctx, owner))(t), sure(s.admin.ListRoles(ctx, "bank"))(t),
				sure(s.admin.GetQuota(ctx, "bank"))(t).Quota, sure(s.admin.TenantHistory(ctx, "bank"))(t))
		}
		p.west.until(settings(p.east), func() string { return settings(p.west) })
		for _, s := range []*pairSite{p.east, p.west} {
			sure(s.NewTenant(ctx, "other"))(t)
			fails(t, errorOf(s.admin.DeleteTenant(ctx, "bank")), "standby remove bank")
			fails(t, errorOf(s.admin.ShredTenant(ctx, "bank", 0)), "standby remove bank")
			fails(t, errorOf(s.admin.ReplaceTenant(ctx, "bank", "other")), "standby remove bank")
			fails(t, errorOf(s.admin.ReplaceTenant(ctx, "other", "bank")), "standby remove bank")
		}
		fails(t, p.east.add("other"), "has another tenant")
		fails(t, p.west.add("bank"), "not the primary")
		fails(t, p.west.switchHere("other"), "no paired tenant")

		must(t, p.west.switchHere("bank"))
		p.west.read(p.credential, "suspended")
		sure(p.west.admin.ResumeTenant(ctx, "bank"))(t)
		p.put("k", "second")
		p.settle(p.west, p.east)

		ids := map[*pairSite]uint32{p.east: p.east.await("bank", "standby").Id, p.west: p.west.await("bank", "primary").Id}
		must(t, p.east.remove("bank", false))
		sure(p.west.admin.ShredTenant(ctx, "bank", 0))(t)
		for s := range ids {
			s.until("1 tenant", func() string { return fmt.Sprint(len(sure(s.admin.ListTenants(ctx))(t)), " tenant") })
		}
		for s, id := range ids {
			must(t, s.Stop(1))
			if n := sure(s.CountVersions(1, proto.TenantID(id)))(t); n != 0 {
				t.Errorf("%s still has %d versions", s.name, n)
			}
		}
	})
}

func TestPairRotationWaitsForTheStandby(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		awaitKeys := func(s *pairSite, want string) {
			t.Helper()
			s.until(want, func() string {
				k := sure(s.admin.TenantKeys(ctx, "bank"))(t)
				return fmt.Sprintf("%d from %d, rotating %v: %s", len(k.DataKeys), k.DataKeys[0].Id, k.Rotation != nil, k.Rotation.GetProblem())
			})
		}
		fails(t, errorOf(p.west.admin.RotateTenantKeys(ctx, "bank", "")), "not the primary")
		p.cut()
		sure(p.east.admin.RotateTenantKeys(ctx, "bank", ""))(t)
		awaitKeys(p.east, "2 from 1, rotating true: the tenant's standby is behind")
		p.heal()
		awaitKeys(p.east, "1 from 2, rotating false")
		awaitKeys(p.west, "1 from 2, rotating false")

		// West completes a rotation that east has begun, and east must not use its cached keys afterwards.
		sure(p.east.admin.RotateTenantKeys(ctx, "bank", ""))(t)
		must(t, p.west.switchHere("bank"))
		awaitKeys(p.west, "1 from 3, rotating false")
		must(t, p.east.switchHere("bank"))
		p.east.read(p.credential, "first")

		root := sure(encryption.AddRootKey(p.east.Keyfile()))(t)
		restart := func(s *pairSite) {
			must(t, s.Stop(1))
			must(t, s.Start(1))
			time.Sleep(5 * time.Second)
		}
		restart(p.east)
		fails(t, p.east.admin.ActivateRootKey(ctx, root.ID), "west lack the root key")
		restart(p.west)
		for _, s := range []*pairSite{p.east, p.west} {
			must(t, s.admin.ActivateRootKey(ctx, root.ID))
		}
		for _, s := range []*pairSite{p.east, p.west} {
			s.until("UNUSED", func() string { return fmt.Sprint(sure(s.admin.ListRootKeys(ctx))(t)) })
		}
		must(t, encryption.RemoveRootKey(p.east.Keyfile(), "k1"))
		restart(p.east)
		restart(p.west)
		must(t, p.west.switchHere("bank"))
		p.west.read(p.credential, "first")
	})
}

func TestPairReplacesTheAuthorityOnBothSides(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		fails(t, errorOf(p.east.admin.ReplaceAuthority(ctx)), "authority end` on both")
		time.Sleep(121 * time.Second)
		for _, s := range []*pairSite{p.east, p.west} {
			s.admin = sure(s.Open(sure(s.admin.CreateCredential(ctx, client.Owner{Admin: true}, ""))(t).Credential))(t).Admin()
			sure(s.admin.EndAuthority(ctx))(t)
		}
		sure(p.east.admin.ReplaceAuthority(ctx))(t)
		if !sure(p.west.admin.Authority(ctx))(t).Replaced {
			t.Error("west does not know of the replacement")
		}
		time.Sleep(121 * time.Second)
		fresh := sure(p.east.admin.CreateCredential(ctx, client.Owner{Tenant: "bank"}, ""))(t).Credential
		must(t, p.west.switchHere("bank"))
		p.west.read(fresh, "first")
		p.west.read(p.credential, "first")
		p.cut()
		fails(t, errorOf(p.west.admin.FinishUpgrade(ctx, 0)), "does not reach east")
	})
}

func TestPairEndsNoOldAuthority(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, o := t.Context(), options(t)
		east := asPairSite(t, "east", sure(bubble.New(ctx, 1, o))(t))
		sure(east.NewTenant(ctx, "bank"))(t)
		newWest := func() *pairSite {
			o.Neighbor, o.Dir = east.Cluster, t.TempDir()
			return asPairSite(t, "west", sure(bubble.New(ctx, 1, o))(t))
		}
		for range 4 {
			west := newWest()
			must(t, east.pair(west))
			must(t, east.admin.Unpair(ctx))
			west.powerOff()
		}
		fails(t, east.pair(newWest()), "authority end")
		fails(t, east.add("bank"), "is not paired")
	})
}

func TestPairSharesABackupDestination(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		objects := sure(store.Open(ctx, "dir:"+t.TempDir(), store.Options{}))(t)
		sure(p.east.NewTenant(ctx, "eastern"))(t)
		sure(p.west.NewTenant(ctx, "western"))(t)
		run := func(s *pairSite, want string) {
			t.Helper()
			time.Sleep(time.Second)
			result := sure(backup.NewJob(backup.Config{Admin: s.admin, Archive: archive.New(objects), FullAfter: 100, Hold: time.Hour}).Run(ctx, false))(t)
			got := "none"
			for _, part := range result.Manifest.Parts {
				if part.Name == "bank" {
					got = map[bool]string{true: "full", false: "incremental"}[part.From == 0]
				}
			}
			if got != want || len(result.Failed)+len(result.Gaps) > 0 {
				t.Errorf("%s: the part of bank is %s, want %s: %+v", s.name, got, want, result)
			}
			for _, stored := range sure(archive.New(objects).Catalog(ctx))(t).Tenants {
				if stored.Gone {
					t.Errorf("after a run of %s, %s counts as gone", s.name, stored.Name)
				}
			}
		}
		run(p.east, "full")
		run(p.west, "none")
		must(t, p.west.switchHere("bank"))
		run(p.east, "none")
		run(p.west, "incremental")
		run(p.west, "incremental")
		must(t, p.east.switchHere("bank"))
		run(p.east, "incremental")
		must(t, p.west.switchHere("bank"))
		must(t, p.east.remove("bank", false))
		run(p.east, "none")
		p.put("k", "moved")
		run(p.west, "incremental")
		run(p.east, "none")

		b := restore.Backup{Archive: archive.New(objects), Admin: p.east.admin}
		source := sure(restore.Open(ctx, b, sure(b.Archive.Catalog(ctx))(t), "bank", "restored", restore.Options{}))(t)
		defer source.Close()
		sure(source.Into(ctx, p.east.admin, restore.Target{Name: "restored"}))(t)
		p.east.read(sure(p.east.admin.CreateCredential(ctx, client.Owner{Tenant: "restored"}, ""))(t).Credential, "moved")
	})
}

func TestPairSaysWhyItRefuses(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		p := newPaired(t, 3, func(name string, o *bubble.Options) {
			o.Amend = func(_ int, cfg *node.Config) { cfg.Locality = map[string]string{"region": name, "country": "ch"} }
		})
		o, keyfile := options(t), filepath.Join(t.TempDir(), "keyfile")
		must(t, encryption.CreateKeyfile(keyfile))
		o.Neighbor, o.Amend = p.east.Cluster, func(_ int, cfg *node.Config) { cfg.Keyfile = keyfile }
		north := asPairSite(t, "north", sure(bubble.New(ctx, 1, o))(t))
		fails(t, north.pair(p.east), "different keyfiles")
		fails(t, p.east.pair(north), "only one peer")
		fails(t, north.pair(north), "the same cluster")
		fails(t, north.add(""), "is not paired")
		for address, want := range map[string]string{"nonsense": "HOST:PORT", north.Addr(1) + ":2": "not in the paired cluster west"} {
			fails(t, sites.Pair(ctx, sites.Site{Name: "east", Admin: p.east.admin}, sites.Site{Name: "west", Admin: p.west.admin, Addresses: []string{address}}), want)
		}
		must(t, p.east.pair(p.west))

		place := func(name, label, value string) error {
			return errorOf(p.east.admin.PlaceTenant(ctx, name, &vipkvpb.PlacementPolicy{Require: map[string]string{label: value}}))
		}
		awaitLabels := func(name, want string) {
			p.west.until(want, func() string { return fmt.Sprint(sure(p.west.admin.TenantPlacement(ctx, name))(t).Policy.GetRequire()) })
		}
		fails(t, place("bank", "region", "east"), "must lie on nodes with region=east")
		must(t, place("bank", "country", "ch"))
		awaitLabels("bank", "country:ch")
		sure(p.east.NewTenant(ctx, "resident"))(t)
		must(t, place("resident", "region", "east"))
		fails(t, p.east.add("resident"), "must lie on nodes with region=east")
		sure(p.east.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice("resident"), OverridePlacement: true,
			Require: map[string]string{"region": "west"}}))(t)
		fails(t, p.west.switchHere("resident"), "first copy of tenant \"resident\" is unfinished")
		p.between(p.east.Net.Cut)
		fails(t, p.west.promote("resident"), "first copy of tenant \"resident\" is unfinished")
		p.heal()
		p.west.await("resident", "standby following;")
		awaitLabels("resident", "region:west")

		for n := 1; n <= 3; n++ {
			p.east.SetClock(n, time.Minute)
		}
		time.Sleep(5 * time.Second)
		sure(p.east.admin.CorrectClock(ctx))(t)
		fails(t, p.west.switchHere("bank"), "behind that of east")
	})
}

func TestPairDropsAFullJournal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1, func(_ string, o *bubble.Options) {
			o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.DiskReserveBytes = bubbletest.SmallReserve }
			o.WrapFS = func(_ int, fs engine.FS) engine.FS { return faultfs.NewSmallFS(fs, 400<<20) }
		})
		p.cut()
		value := make([]byte, bubbletest.BigValue)
		for i := range 120 {
			_, _ = rand.Read(value)
			p.put(fmt.Sprint("large", i), string(value))
		}
		p.east.await("bank", "primary stale: the primary's journal was full")
		p.put("k", "second")
		p.heal()
		if p.west.await("bank", "standby stale: the primary's journal was full").Position == 0 {
			t.Error("the standby has lost its position")
		}
		fails(t, p.west.switchHere("bank"), "standby rejoin bank --on west")
		must(t, p.west.rejoin("bank", false))
		p.settle(p.east, p.west)
		must(t, p.west.switchHere("bank"))
		p.west.read(p.credential, "second")
	})
}

func TestPairStopsAfterARecovery(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 3)
		p.west = p.west.recovered()
		p.west.await("bank", "standby stale: the standby's cluster was recovered")
		fails(t, p.west.promote("bank"), "was recovered")
		fails(t, p.west.rejoin("bank", false), "repeat `vipkv standby pair`")
		must(t, p.east.pair(p.west))
		must(t, p.west.rejoin("bank", false))
		p.settle(p.east, p.west)

		p.east = p.east.recovered()
		p.east.read(p.credential, notPrimary)
		must(t, p.east.pair(p.west))
		p.west.await("bank", "standby stale: the primary's cluster was recovered")
		p.east.read(p.credential, "first")
		must(t, p.west.promote("bank"))
		p.east.await("bank", "superseded")
		must(t, p.east.rejoin("bank", true))
		p.settle(p.west, p.east)
		p.west.read(p.credential, "first")
	})
}

func TestPairKeepsItsClientsAfterAReplacement(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		must(t, p.west.switchHere("bank"))
		p.put("k", "second")
		p.settle(p.west, p.east)
		must(t, p.east.remove("bank", false))
		sure(p.west.NewTenant(t.Context(), "other"))(t)
		sure(p.west.admin.ReplaceTenant(t.Context(), "bank", "other"))(t)
		must(t, p.west.add("bank"))
		p.settle(p.west, p.east)
		time.Sleep(5 * time.Second) // until the node has read the credential again
		p.put("k", "third")
	})
}

package virtual_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// withSecondSite calls f with an empty cluster that has the same keyfile.
func (c *consumers) withSecondSite(f func(site *consumers)) {
	o := options(c.t)
	o.Neighbor, o.UntrackedDisks = c.Cluster, true
	cluster, err := bubble.New(c.t.Context(), 1, o)
	must(c.t, err)
	defer func() { must(c.t, cluster.Close()) }()
	admin, err := cluster.Admin(c.t.Context())
	must(c.t, err)
	f(&consumers{Cluster: cluster, t: c.t, admin: admin})
}

// restoreAll returns the outcomes by name.
func (c *consumers) restoreAll(from *archive.Archive, o restore.AllOptions) (map[string]restore.Outcome, []restore.Skipped) {
	plan, err := restore.PlanAll(c.t.Context(), restore.Backup{Archive: from, Admin: c.admin}, o)
	must(c.t, err)
	outcomes, err := plan.Run(c.t.Context(), nil)
	must(c.t, err)
	byName := map[string]restore.Outcome{}
	for _, o := range outcomes {
		byName[o.Name] = o
	}
	return byName, plan.Skipped
}

func (c *consumers) createTenants(names ...string) {
	for _, name := range names {
		_, _, err := c.admin.CreateTenant(c.t.Context(), name)
		must(c.t, err)
	}
}

func expectWarning(t *testing.T, o restore.Outcome, text string) {
	t.Helper()
	if o.Err != nil || len(o.Warnings) != 1 || !strings.Contains(o.Warnings[0], text) {
		t.Errorf("tenant %s: got %v and the warnings %q, want one with %q", o.Name, o.Err, o.Warnings, text)
	}
}

func TestRestoreAllRefusesTheTimeOfADrill(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.withSecondSite(func(site *consumers) {
			a := emptyArchive(t)
			drill := c.backUp(a)
			for _, repeated := range []bool{false, true} {
				if got, _ := site.restoreAll(a, restore.AllOptions{}); got["acme"].Err != nil || got["acme"].Earlier != repeated {
					t.Fatalf("got %+v", got)
				}
				site.backUp(a) // its own backups are no newer state
			}
			c.put("later")
			want := restore.EarlierAttemptError{Name: "acme", Attempt: drill, Newest: c.backUp(a)}
			for range 2 {
				got, _ := site.restoreAll(a, restore.AllOptions{})
				if e, ok := errors.AsType[*restore.EarlierAttemptError](got["acme"].Err); !ok || *e != want {
					t.Errorf("got %+v, want %v", got, &want)
				}
				site.backUp(a)
			}
			got, _ := site.restoreAll(a, restore.AllOptions{Options: restore.Options{Resume: true}})
			expectWarning(t, got["acme"], archive.Clock(want.Newest))
		})
	})
}

func TestARestoreDoesNotTakeADrillsCopyForTheOriginal(t *testing.T) {
	for name, goesOn := range map[string]bool{"the original goes on": true, "the drill takes an older backup": false} {
		t.Run(name, func(t *testing.T) {
			withConsumers(t, func(t *testing.T, c *consumers) {
				ctx, a := t.Context(), emptyArchive(t)
				old := c.backUp(a)
				original := sure(a.NewestCluster(ctx))(t)
				c.put("later")
				newest := c.backUp(a)
				c.withSecondSite(func(drill *consumers) {
					drill.restoreAll(a, restore.AllOptions{Options: restore.Options{At: old}})
					if time.Sleep(10 * time.Second); goesOn {
						newest = c.backUp(a)
					}
					time.Sleep(10 * time.Second)
					drill.backUp(a)
					drill.withSecondSite(func(site *consumers) {
						b := restore.Backup{Archive: a, Admin: site.admin}
						_, one := restore.Open(ctx, b, sure(a.Catalog(ctx))(t), "acme", "acme", restore.Options{})
						plan, all := restore.PlanAll(ctx, b, restore.AllOptions{})
						if all == nil && !goesOn {
							all = sure(plan.Run(ctx, nil))(t)[0].Err
						}
						for _, err := range []error{one, all} {
							if _, ok := errors.AsType[*restore.AmbiguousError](err); !ok || !strings.Contains(err.Error(), original) {
								t.Fatalf("one tenant: %v; all: %v", one, all)
							}
						}
						got, _ := site.restoreAll(a, restore.AllOptions{Options: restore.Options{Cluster: original}})
						if o := got["acme"]; o.Err != nil || o.Keys != 1 || o.Tenant.Origin.At != uint64(newest) {
							t.Errorf("with the original's id: %+v", got)
						} else if !goesOn {
							expectWarning(t, o, "are not applied")
						}
					})
				})
			})
		})
	}
}

func TestRestoreAllNamesWhatItLacksAndKeepsQuotas(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx, a := t.Context(), emptyArchive(t)
		c.createTenants("deleted", "failing")
		c.backUp(a)
		c.createTenants("never")
		_, err := c.admin.DeleteTenant(ctx, "deleted")
		must(t, err)
		for _, name := range []string{"failing", "never"} {
			_, err := c.admin.PlaceTenant(ctx, name, &vipkvpb.PlacementPolicy{Require: map[string]string{"region": "eu"}})
			must(t, err)
		}
		for range 3 {
			if result, _ := backup.NewJob(backup.Config{Admin: c.admin, Archive: a, Hold: time.Hour}).Run(ctx, true); len(result.Failed) != 2 {
				t.Fatalf("got %+v", result)
			}
		}
		c.withSecondSite(func(site *consumers) {
			_, err := site.admin.SetDefaultQuota(ctx, client.QuotaChange{StorageBytes: new(uint64(1 << 20))})
			must(t, err)
			got, skipped := site.restoreAll(a, restore.AllOptions{})
			if len(got) != 3 || !errors.Is(got["never"].Err, restore.ErrNoBackup) || len(skipped) != 1 || skipped[0].Name != "deleted" {
				t.Errorf("got %+v, and skipped %v", got, skipped)
			}
			expectWarning(t, got["failing"], "have omitted it")
			if use, err := site.admin.GetQuota(ctx, "acme"); err != nil || use.Quota.StorageBytes != 0 {
				t.Errorf("a tenant without a quota has %v, %v", use, err)
			}
			if got, _ = site.restoreAll(a, restore.AllOptions{IncludeDeleted: true}); got["deleted"].Tenant == nil {
				t.Errorf("with the deleted tenants: %+v", got)
			}
		})
	})
}

func TestRestoreHasTheRedactionsOfTheNextCluster(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.withSecondSite(func(site *consumers) {
			b := restore.Backup{Archive: emptyArchive(t), Admin: site.admin}
			c.append("room", "secret")
			before := c.backUp(b.Archive)
			site.restoreAll(b.Archive, restore.AllOptions{})
			made, err := site.admin.CreateCredential(t.Context(), client.Owner{Tenant: "acme"}, "")
			must(t, err)
			acme, err := site.Open(made.Credential)
			must(t, err)
			_, err = acme.Redact(t.Context(), "room", 1)
			must(t, err)
			site.backUp(b.Archive)
			if got := site.digestOfBackup(b, before); got.Records != 1 || got.Bytes != 0 {
				t.Errorf("the former cluster's backup has %d records with %d bytes, want one without a body", got.Records, got.Bytes)
			}
		})
	})
}

func TestAShredAfterARestoreNamesTheFormerTransitKey(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.withSecondSite(func(site *consumers) {
			a := emptyArchive(t)
			c.backUp(a)
			site.restoreAll(a, restore.AllOptions{})
			want := "vipkv-" + archive.DomainText(sure(c.admin.GetTenant(t.Context(), "acme"))(t).DomainId)
			report := sure(site.admin.ShredTenantWith(t.Context(), &vipkvpb.ShredTenantRequest{Tenant: "acme"}))(t)
			if !strings.Contains(string(report), want) {
				t.Errorf("the report lacks %s: %s", want, report)
			}
		})
	})
}

func TestAnInheritedBackupJobWaitsForTheOperator(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newJobWorld(t)
		defer func() { must(t, w.Close()) }()
		last := w.expectRun("the source's run", false, true).To
		must(t, w.Stop(1))
		dirs, err := w.Copy(1)
		must(t, errors.Join(err, w.Start(1)))
		copied, err := w.Restore([]bubble.Dirs{dirs})
		must(t, err)
		defer func() { must(t, copied.Close()) }()
		must(t, copied.WaitHealthy(t.Context(), 1))
		inherited := w.cfg
		inherited.Admin, err = copied.Admin(t.Context())
		must(t, err)
		expect := func(what string, cfg backup.Config, waits bool) {
			t.Helper()
			result, err := backup.NewJob(cfg).Run(t.Context(), false)
			if _, refused := errors.AsType[*backup.InheritedError](err); refused != waits || (result.Manifest == nil) != waits {
				t.Fatalf("%s: got %+v, %v", what, result, err)
			}
		}
		renamed, elsewhere, decided := inherited, inherited, inherited
		renamed.Name, elsewhere.Archive, decided.TakeOver = "renamed", emptyArchive(t), true
		expect("the inherited job", inherited, true)
		expect("its next run", inherited, true)
		expect("another job", renamed, true)
		expect("another destination", elsewhere, false)
		expect("the take-over", decided, false)
		expect("the schedule afterwards", inherited, false)
		expect("the former cluster", w.cfg, true)
		(&consumers{Cluster: copied, t: t}).withSecondSite(func(site *consumers) {
			got, _ := site.restoreAll(w.cfg.Archive, restore.AllOptions{})
			expectWarning(t, got["acme"], fmt.Sprint("--at ", uint64(last)))
		})
	})
}

// distantStore counts and delays the requests that read.
type distantStore struct {
	store.Store
	requests atomic.Int64
}

const storeDelay = 20 * time.Millisecond

func (s *distantStore) request() {
	s.requests.Add(1)
	time.Sleep(storeDelay)
}

func (s *distantStore) Get(ctx context.Context, name string) ([]byte, error) {
	s.request()
	return s.Store.Get(ctx, name)
}

func (s *distantStore) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	s.request()
	return s.Store.GetRange(ctx, name, offset, length)
}

func (s *distantStore) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[store.Object, error] {
	s.request()
	return s.Store.List(ctx, prefix, enter)
}

func TestRestoreAllReadsOnlyTheNeededChainsOnce(t *testing.T) {
	const tenants, chain, lists = 20, 3, 5
	withConsumers(t, func(t *testing.T, c *consumers) {
		dir, err := store.Open(t.Context(), "dir:"+t.TempDir(), store.Options{})
		must(t, err)
		c.put("k")
		for i := 1; i < tenants; i++ {
			c.createTenants(fmt.Sprint("tenant-", i))
		}
		job := backup.NewJob(backup.Config{Admin: c.admin, Archive: archive.New(dir), FullAfter: chain - 1, Hold: time.Hour, Parallel: 4})
		neighbor := c // a site's addresses follow those of its neighbor
		for range 2 {
			for range 2 * chain {
				_, err := job.Run(t.Context(), false)
				must(t, err)
			}
			neighbor.withSecondSite(func(site *consumers) {
				neighbor = site
				distant, began := &distantStore{Store: dir}, time.Now()
				got, _ := site.restoreAll(archive.New(distant), restore.AllOptions{})
				for _, o := range got {
					must(t, o.Err)
				}
				// Each tenant's keys, each run's manifest and frames, and the manifest before them.
				const want = lists + tenants + 2*chain + 1
				if took := time.Since(began); len(got) != tenants || distant.requests.Load() != want || took >= want*storeDelay {
					t.Errorf("%d tenants took %d requests and %v; want %d requests, side by side", len(got), distant.requests.Load(), took, want)
				}
			})
		}
	})
}

package virtual_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// jobWorld is one node with a short history, the tenant acme, and a folder for backups.
type jobWorld struct {
	*bubble.Cluster
	t    *testing.T
	acme *client.Client
	dir  string
	cfg  backup.Config
}

func newJobWorld(t *testing.T) *jobWorld {
	o := options(t)
	o.Tune = func(tunables *node.Tunables) { tunables.History = 2 * time.Second }
	c, err := bubble.New(t.Context(), 1, o)
	must(t, err)
	w := &jobWorld{Cluster: c, t: t, dir: filepath.Join(t.TempDir(), "share"), cfg: backup.Config{FullAfter: 100, Hold: time.Hour}}
	w.acme, err = c.Tenant(t.Context(), "acme")
	must(t, err)
	w.cfg.Admin, err = c.Admin(t.Context())
	must(t, err)
	objects, err := store.Open(t.Context(), "dir:"+w.dir, store.Options{})
	must(t, err)
	w.cfg.Archive = archive.New(objects)
	return w
}

// run overwrites a key, and makes a run as a new process would.
func (w *jobWorld) run() (backup.Result, error) {
	_, err := w.acme.Put(w.t.Context(), []byte("k"), []byte(time.Now().String()), client.PutOptions{})
	must(w.t, err)
	return backup.NewJob(w.cfg).Run(w.t.Context(), false)
}

// expectRun makes a run, which must have an incremental part or not, and a full part or not.
func (w *jobWorld) expectRun(what string, incremental, full bool) backup.Result {
	w.t.Helper()
	result, err := w.run()
	must(w.t, err)
	has := func(full bool) bool {
		return slices.ContainsFunc(result.Manifest.Parts, func(p *archive.Part) bool { return (p.From == 0) == full })
	}
	if has(false) != incremental || has(true) != full {
		w.t.Fatalf("%s: incremental is %v, and full is %v", what, has(false), has(true))
	}
	return result
}

func TestBackupJobNoticesAMissingShareAndAGap(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newJobWorld(t)
		defer func() { must(t, w.Close()) }()
		w.expectRun("the first run", false, true)
		must(t, os.Rename(w.dir, w.dir+".away"))
		_, err := w.run()
		if _, refused := errors.AsType[*backup.LastRunMissingError](err); !refused {
			t.Fatalf("a run without the share: %v", err)
		}
		time.Sleep(time.Minute)
		must(t, os.Rename(w.dir+".away", w.dir))
		last := w.expectRun("with the share again", true, false)

		must(t, w.cfg.Admin.ReleaseBackup(t.Context(), &vipkvpb.ReleaseBackupRequest{Job: backup.NewJob(w.cfg).Name()}))
		_, err = w.acme.Put(t.Context(), []byte("k"), []byte("lost"), client.PutOptions{})
		must(t, err)
		time.Sleep(time.Minute)
		if gaps := w.expectRun("without a hold", false, true).Gaps; len(last.Gaps) > 0 || !slices.Equal(gaps, []backup.Gap{{Tenant: "acme", After: last.To}}) {
			t.Errorf("the gaps are %v, and then %v", last.Gaps, gaps)
		}

		must(t, os.RemoveAll(w.dir))
		w.cfg.NewDestination = true
		w.expectRun("to a new destination", false, true)
	})
}

func TestBackupJobEndsChains(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newJobWorld(t)
		defer func() { must(t, w.Close()) }()
		w.cfg.FullAfterAge = time.Minute
		w.expectRun("the first run", false, true)
		size := w.expectRun("a young chain", true, false).Manifest.Parts[0].Bytes()
		time.Sleep(time.Minute)
		w.expectRun("an old chain", true, true)

		w.cfg.FullAfterBytes = size * 3 / 2
		w.expectRun("a small chain", true, false)
		w.expectRun("a large chain", true, true)

		keys, err := filepath.Glob(filepath.Join(w.dir, "keys", "*"))
		must(t, err)
		for _, file := range keys {
			must(t, os.WriteFile(file, []byte("damaged"), 0o600))
		}
		if damage := w.expectRun("damaged keys", true, true).Damage; len(damage) != 1 {
			t.Errorf("the run reports %v", damage)
		}
	})
}

func TestBackupJobGoesOnWithoutADeletedTenant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, ctx := newJobWorld(t), t.Context()
		defer func() { must(t, w.Close()) }()
		_, _, err := w.cfg.Admin.CreateTenant(ctx, "leaver")
		must(t, err)
		w.cfg.Tenants = []string{"acme", "leaver"}
		w.expectRun("the first run", false, true)
		_, err = w.cfg.Admin.DeleteTenant(ctx, "leaver")
		must(t, err)
		for range 2 { // while it is being deleted, and when its name is gone
			result, err := w.run()
			if err == nil || len(result.Failed) != 1 || result.Manifest == nil || result.Manifest.Parts[0].From == 0 {
				t.Fatalf("%+v, %v", result, err)
			}
			time.Sleep(time.Minute)
		}
		catalog, err := w.cfg.Archive.Catalog(ctx)
		must(t, err)
		if _, err = catalog.ToForget("leaver"); err == nil || !catalog.Tenants[1].Gone {
			t.Errorf("the job cannot tell a deletion from a change of name, but forgetting %+v gives %v", catalog.Tenants[1], err)
		}
	})
}

// interruptedStore calls before ahead of each Put.
type interruptedStore struct {
	store.Store
	before func()
}

func (s interruptedStore) Put(ctx context.Context, name string, data []byte) error {
	s.before()
	return s.Store.Put(ctx, name, data)
}

func TestBackupFailsIfItsChainIsPrunedMeanwhile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newJobWorld(t)
		defer func() { must(t, w.Close()) }()
		w.expectRun("the first run", false, true)
		other := w.cfg
		other.Name = "other"
		objects, err := store.Open(t.Context(), "dir:"+w.dir, store.Options{})
		must(t, err)
		w.cfg.Archive = archive.New(interruptedStore{objects, sync.OnceFunc(func() {
			_, err := backup.NewJob(other).Run(t.Context(), true)
			time.Sleep(time.Second)
			_, pruneErr := other.Archive.Prune(t.Context(), archive.PruneOptions{Now: time.Now(), Keep: time.Millisecond})
			if err = errors.Join(err, pruneErr); err != nil {
				t.Error(err)
			}
		})})
		if result, err := w.run(); err == nil || len(result.Failed) != 1 {
			t.Fatalf("a backup without its chain returns %v", err)
		}
		_, err = w.run()
		must(t, err)
	})
}

package virtual_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// meteredObjects counts the bytes that are read, and those of the full backups that are written.
type meteredObjects struct {
	store.Store
	read, written atomic.Int64
}

func (s *meteredObjects) Put(ctx context.Context, name string, data []byte) error {
	if strings.HasPrefix(name, "fulls/") {
		s.written.Add(int64(len(data)))
	}
	return s.Store.Put(ctx, name, data)
}

func (s *meteredObjects) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := s.Store.Get(ctx, name)
	s.read.Add(int64(len(data)))
	return data, err
}

func (s *meteredObjects) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	s.read.Add(length)
	return s.Store.GetRange(ctx, name, offset, length)
}

const slowBytes = 4 << 20

// newSlowJob returns a world in which acme's full backup takes 32 seconds.
func newSlowJob(t *testing.T) (*jobWorld, *meteredObjects) {
	w := newJobWorld(t)
	for range 64 {
		body := make([]byte, slowBytes/64)
		sure(rand.Read(body))(t)
		sure(w.acme.Append(t.Context(), "s", []client.Record{{Body: body}}, client.AppendOptions{}))(t)
	}
	objects := &meteredObjects{Store: sure(store.Open(t.Context(), "dir:"+w.dir, store.Options{}))(t)}
	w.cfg.Archive, w.cfg.BytesPerSecond, w.cfg.InlineBytes = archive.New(objects), 128<<10, backup.InlineBytesAt(128<<10)
	return w, objects
}

// serve is `vipkv backup run`, which is interrupted after a time.
func (w *jobWorld) serve(full bool, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), limit)
	defer cancel()
	return backup.NewJob(w.cfg).Serve(ctx, backup.Schedule{Full: full, OnRun: func(backup.Result, error) error { return nil }})
}

// restoresPresent requires that acme's backup at a moment, or its newest, equals acme now. It returns the chain.
func (w *jobWorld) restoresPresent(at proto.Timestamp) archive.Chain {
	t, ctx := w.t, w.t.Context()
	t.Helper()
	digest := func(source *restore.Source, err error) string {
		must(t, err)
		defer source.Close()
		d := restore.NewDigest()
		must(t, source.Copy(ctx, d))
		return d.Sum()
	}
	found, chain, err := sure(w.cfg.Archive.Catalog(ctx))(t).Find(ctx, "acme", at)
	must(t, err)
	b := restore.Backup{Archive: w.cfg.Archive, Admin: w.cfg.Admin}
	if digest(restore.FromBackup(ctx, b, found, chain, at)) != digest(restore.FromCluster(ctx, w.cfg.Admin, "acme", 0)) {
		t.Error("the backup differs from the tenant")
	}
	return chain
}

func TestBackupsGoOnBesideAFullOne(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: several backups of 4 MiB")
	}
	inBubble(t, func(t *testing.T) {
		w, _ := newSlowJob(t)
		defer func() { must(t, w.Close()) }()
		ctx, ended, newest := t.Context(), errors.New("ended"), proto.Timestamp(0)
		must(t, w.serve(false, time.Hour))
		var runs int
		var oldestMs, leftMs int64
		var estimated time.Time
		err := backup.NewJob(w.cfg).Serve(ctx, backup.Schedule{Every: 2 * time.Second, Full: true, OnRun: func(r backup.Result, err error) error {
			must(t, err)
			list := sure(w.cfg.Admin.ListBackups(ctx))(t)
			if runs++; runs > 1 {
				oldestMs = max(oldestMs, list.NowMs-newest.Physical())
			}
			if newest = r.To; list.Jobs[0].RestorableMs != newest.Physical() {
				t.Errorf("after the run of %d, the job is %v", newest.Physical(), list.Jobs[0])
			}
			if runs == 8 {
				leftMs, estimated = list.Jobs[0].Unfinished[0].LeftMs, time.Now()
				w.restoresPresent(0)
			}
			if len(r.Finished) > 0 {
				return ended
			}
			_, err = w.acme.Put(ctx, []byte("k"), fmt.Append(nil, runs), client.PutOptions{})
			return err
		}})
		tookMs := time.Since(estimated).Milliseconds()
		t.Logf("%d runs; the newest backup was up to %d ms old; %d ms were left, and %d announced", runs, oldestMs, tookMs, leftMs)
		if !errors.Is(err, ended) || oldestMs > 15_000 || leftMs < tookMs/2 || leftMs > 2*tookMs {
			t.Fatal(err)
		}
		pruned := sure(w.cfg.Archive.Prune(ctx, archive.PruneOptions{Now: time.Now()}))(t)
		if chain := w.restoresPresent(0); len(chain) != runs || pruned.Bytes < slowBytes {
			t.Errorf("the new chain has %d parts, after %+v", len(chain), pruned)
		}
	})
}

// The backup begins right after the writes, so the stores have not yet reported the tenant's size.
func TestEarlyFullBackupShowsItsTimeLeft(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a backup of 4 MiB")
	}
	inBubble(t, func(t *testing.T) {
		w, _ := newSlowJob(t)
		defer func() { must(t, w.Close()) }()
		if size := sure(w.cfg.Admin.GetTenant(t.Context(), "acme"))(t).GetStoredBytes(); size > slowBytes/8 {
			t.Fatalf("the size is known already: %d", size)
		}
		ended := make(chan error)
		go func() { ended <- w.serve(false, time.Hour) }()
		time.Sleep(20 * time.Second)
		u := sure(w.cfg.Admin.ListBackups(t.Context()))(t).Jobs[0].Unfinished[0]
		if must(t, <-ended); u.LeftMs == 0 || u.ExpectedBytes < slowBytes {
			t.Errorf("the progress was %v", u)
		}
	})
}

func TestOnlyScheduledRunsBeginFullBackups(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, _ := newSlowJob(t)
		defer func() { must(t, w.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		w.cfg.FullAfter = 0
		fulls := 0
		must(t, backup.NewJob(w.cfg).Serve(ctx, backup.Schedule{Every: 2 * time.Minute, OnRun: func(r backup.Result, err error) error {
			fulls += len(r.Finished)
			return err
		}}))
		if fulls != 2 {
			t.Errorf("%d full backups, want 2", fulls)
		}
	})
}

func TestRequestedFullBackupFailsIfItMissesATenant(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a backup of 4 MiB")
	}
	inBubble(t, func(t *testing.T) {
		w, _ := newSlowJob(t)
		defer func() { must(t, w.Close()) }()
		w.cfg.Tenants = []string{"acme", "late"}
		var errs []error
		err := backup.NewJob(w.cfg).Serve(t.Context(), backup.Schedule{Full: true, OnRun: func(_ backup.Result, err error) error {
			if errs = append(errs, err); len(errs) == 1 {
				sure(w.Tenant(t.Context(), "late"))(t)
			}
			return nil
		}})
		if err == nil || errs[len(errs)-1] != nil {
			t.Errorf("got %v after the runs %v", err, errs)
		}
	})
}

func TestFirstBackupContinuesAfterInterruptions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, objects := newSlowJob(t)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		for range 2 {
			if err := w.serve(false, 10*time.Second); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			sure(w.acme.Put(ctx, []byte("k"), []byte(time.Now().String()), client.PutOptions{}))(t)
			time.Sleep(20 * time.Second)
			sure(w.cfg.Archive.Prune(ctx, archive.PruneOptions{Now: time.Now()}))(t)
		}
		if job := sure(w.cfg.Admin.ListBackups(ctx))(t).Jobs[0]; job.RestorableMs != 0 || !job.Unfinished[0].Awaited || job.Unfinished[0].Running {
			t.Errorf("the job is %v", job)
		}
		must(t, w.serve(false, 20*time.Second))
		if chain := w.restoresPresent(0); len(chain) != 4 || objects.written.Load() > slowBytes*11/10 {
			t.Errorf("the chain has %d parts, and %d bytes were written", len(chain), objects.written.Load())
		}
	})
}

func TestAnotherFullBackupFollowsAMishap(t *testing.T) {
	for name, mishap := range map[string]func(*jobWorld){
		// A running node still opens the cursor with the retired key. So the backup ends, with frames under both keys.
		"rotation": func(w *jobWorld) { sure(w.cfg.Admin.RotateTenantKeys(w.t.Context(), "acme", ""))(w.t) },
		"retired key": func(w *jobWorld) {
			sure(w.cfg.Admin.RotateTenantKeys(w.t.Context(), "acme", ""))(w.t)
			time.Sleep(3 * time.Minute)
			must(w.t, errors.Join(w.Stop(1), w.Start(1)))
		},
		"damage": func(w *jobWorld) {
			pieces := sure(filepath.Glob(filepath.Join(w.dir, "fulls", "*", "*")))(w.t)
			must(w.t, os.Truncate(pieces[len(pieces)-1], 100))
		},
		"release": func(w *jobWorld) {
			must(w.t, w.cfg.Admin.ReleaseBackup(w.t.Context(), &vipkvpb.ReleaseBackupRequest{Job: backup.NewJob(w.cfg).Name()}))
			for range 2 {
				sure(w.acme.Put(w.t.Context(), []byte("k"), nil, client.PutOptions{}))(w.t)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() {
				t.Skip("needs time: minutes in virtual time")
			}
			inBubble(t, func(t *testing.T) {
				w, _ := newSlowJob(t)
				defer func() { must(t, w.Close()) }()
				must(t, w.serve(false, time.Hour))
				if err := w.serve(true, 10*time.Second); !errors.Is(err, context.DeadlineExceeded) {
					t.Fatal(err)
				}
				mishap(w)
				time.Sleep(3 * time.Minute)
				after := time.Now().Add(-time.Minute)
				if err := w.serve(false, time.Hour); (err != nil) != (name == "damage" || name == "retired key") {
					t.Error(err)
				}
				w.restoresPresent(0)
				must(t, w.serve(false, time.Hour))
				if chain := w.restoresPresent(0); chain.First().Physical() < after.UnixMilli() {
					t.Errorf("the chain is of %s", archive.Clock(chain.First()))
				}
			})
		})
	}
}

// bodyCount is a sink that counts the records with a body.
type bodyCount struct {
	*restore.Digest
	n int
}

func (b *bodyCount) Record(_ []byte, rec *vipkvpb.Record) error {
	b.n += min(len(rec.Body), 1)
	return nil
}

func TestRestoreSkipsLaterFullBackups(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: several backups of 4 MiB")
	}
	inBubble(t, func(t *testing.T) {
		w, objects := newSlowJob(t)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		w.cfg.BytesPerSecond = 0
		must(t, w.serve(false, time.Hour))
		at := w.restoresPresent(0).Last()
		read := func(wantBodies int) float64 {
			objects.read.Store(0)
			b, bodies := restore.Backup{Archive: w.cfg.Archive, Admin: w.cfg.Admin}, &bodyCount{Digest: restore.NewDigest()}
			source := sure(restore.Open(ctx, b, sure(b.Archive.Catalog(ctx))(t), "acme", "copy", restore.Options{At: at}))(t)
			defer source.Close()
			if must(t, source.Copy(ctx, bodies)); bodies.n != wantBodies {
				t.Errorf("%d records have a body, want %d", bodies.n, wantBodies)
			}
			return float64(objects.read.Load())
		}
		alone := read(64)
		for seq := range uint64(5) {
			sure(w.acme.Redact(ctx, "s", seq+1))(t)
			must(t, w.serve(true, time.Hour))
		}
		ratio := read(59) / alone
		if t.Logf("five later full backups: %.2f times the bytes", ratio); ratio > 1.3 {
			t.Fail()
		}

		// Only the full backup has this redaction, although a run follows it.
		job := backup.NewJob(w.cfg)
		sure(job.Run(ctx, true))(t)
		sure(job.Run(ctx, false))(t)
		sure(w.acme.Redact(ctx, "s", 6))(t)
		must(t, job.FinishFulls(ctx))
		read(58)
	})
}

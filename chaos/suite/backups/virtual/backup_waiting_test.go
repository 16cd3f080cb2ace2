package virtual_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pause ends the job's hold, and lets garbage collection make a gap.
func (w *jobWorld) pause() {
	must(w.t, w.cfg.Admin.ReleaseBackup(w.t.Context(), &vipkvpb.ReleaseBackupRequest{Job: backup.NewJob(w.cfg).Name()}))
	for range 2 {
		sure(w.acme.Put(w.t.Context(), []byte("k"), nil, client.PutOptions{}))(w.t)
	}
	time.Sleep(3 * time.Minute)
}

func TestRestoreRespectsBackupsThatAwaitAFullOne(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, ctx := newJobWorld(t), t.Context()
		defer func() { must(t, w.Close()) }()
		for _, name := range []string{"in the gap", "beside", "never"} {
			sure(w.acme.Append(ctx, name, []client.Record{{Body: []byte("text")}}, client.AppendOptions{}))(t)
		}
		at := sure(w.run())(t).To
		bodies := func(allow bool) (int, error) {
			b := restore.Backup{Archive: w.cfg.Archive, Admin: w.cfg.Admin, AllowMissingErasures: allow}
			source, err := restore.Open(ctx, b, sure(b.Archive.Catalog(ctx))(t), "acme", "copy", restore.Options{At: at})
			if err != nil {
				return 0, err
			}
			defer source.Close()
			if warns := len(source.Warnings) > 0; warns != allow {
				t.Errorf("the warnings are %q", source.Warnings)
			}
			count := &bodyCount{Digest: restore.NewDigest()}
			err = source.Copy(ctx, count)
			return count.n, err
		}
		sure(w.acme.Redact(ctx, "in the gap", 1))(t)
		w.pause()
		w.cfg.InlineBytes = 1
		sure(w.run())(t)
		sure(w.acme.Redact(ctx, "beside", 1))(t)
		sure(w.acme.DeleteStream(ctx, "beside", nil))(t)
		sure(w.run())(t)
		if _, err := bodies(false); !errors.As(err, new(*restore.MissingErasuresError)) {
			t.Errorf("without consent: %v", err)
		}
		if n := sure(bodies(true))(t); n != 2 {
			t.Errorf("with consent, %d records have a body, want 2", n)
		}
		v, catalog := restore.NewVerifier(w.cfg.Archive, sure(encryption.LoadKeyfile(w.Keyfile()))(t)), sure(w.cfg.Archive.Catalog(ctx))(t)
		if problems := sure(v.Tenants(ctx, catalog, catalog.Tenants))(t); len(problems) > 0 || !strings.Contains(fmt.Sprint(v.Warnings), "refused") {
			t.Errorf("verify has the problems %v and the warnings %q", problems, v.Warnings)
		}

		// That full backup never ends, and the next one lacks the deleted stream.
		w.pause()
		must(t, w.serve(false, time.Hour))
		if n := sure(bodies(false))(t); n != 1 {
			t.Errorf("after another full backup, %d records have a body, want 1", n)
		}
	})
}

func TestRootKeyIsNeededUntilTheNewestBackupOpensWithoutIt(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, ctx := newJobWorld(t), t.Context()
		defer func() { must(t, w.Close()) }()
		restart := func() {
			must(t, w.Stop(1))
			must(t, w.Start(1))
			must(t, w.WaitHealthy(ctx, 1))
		}
		expect := func(when string, needed bool) {
			t.Helper()
			k, job := sure(w.cfg.Admin.ListRootKeys(ctx))(t)[0], sure(w.cfg.Admin.ListBackups(ctx))(t).Jobs[0]
			unused := k.State == vipkvpb.RootKeyState_ROOT_KEY_STATE_UNUSED
			if unused == needed || len(k.NeededByBackups) > 0 != needed || job.NeedsOldRootKey != needed {
				t.Fatalf("%s, the old key is %v, and the job %v", when, k, job)
			}
		}
		sure(w.run())(t)
		sure(w.cfg.Admin.RotateTenantKeys(ctx, "acme", ""))(t)
		sure(encryption.AddRootKey(w.Keyfile()))(t)
		time.Sleep(2 * time.Minute)
		restart()
		time.Sleep(5 * time.Second)
		must(t, w.cfg.Admin.ActivateRootKey(ctx, "k2"))
		time.Sleep(time.Minute)
		expect("before the next run", true)
		w.cfg.InlineBytes = 1
		for range 2 {
			sure(w.run())(t)
			expect("while the old chain goes on", true)
		}
		must(t, w.serve(false, time.Hour))
		expect("after the full backup", false)
		if result := sure(backup.NewJob(w.cfg).Run(ctx, true))(t); len(result.Unfinished) != 1 {
			t.Fatalf("%+v", result)
		}
		expect("during the next full backup", false)
		must(t, encryption.RemoveRootKey(w.Keyfile(), "k1"))
		restart()
		w.restoresPresent(0)
	})
}

package archive

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/store"
)

// opens returns why a keyfile does not open all frames of a tenant's chains, whatever else is damaged.
func (f *fixture) opens(name string, keyfile *encryption.Keyfile) error {
	ctx := f.t.Context()
	tenant, _, err := f.catalog().Find(ctx, name, 0)
	if err != nil {
		return err
	}
	keys, err := f.Keys(ctx, tenant.Summary)
	if err != nil {
		return err
	}
	unlocked, err := keys.Unlock(ctx, keyfile)
	if err != nil {
		return err
	}
	defer unlocked.Close()
	for _, p := range tenant.Parts() {
		err = errors.Join(err, (&Verifier{Archive: f.Archive}).part(ctx, p, nil, unlocked))
	}
	return err
}

func TestNoRunChangesAnObject(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	for to := int64(2); to < 5; to++ {
		before := f.files()
		f.keys["a"] = f.rotated(f.keys["a"])
		f.run(to, map[string]int64{"a+": to - 1, "a": 0})
		after := f.files()
		if maps.DeleteFunc(before, func(name, content string) bool { return after[name] == content }); len(before) > 0 {
			t.Fatalf("the run of day %d has changed %q", to, slices.Collect(maps.Keys(before)))
		}
	}
	must(t, f.problems(f.keyfile))
}

func TestEitherKeyfileOpensTheRunsFromBeforeARootRotation(t *testing.T) {
	f, path := openFixture(t, t.TempDir()), filepath.Join(t.TempDir(), "keyfile")
	f.run(1, map[string]int64{"a": 0})
	old := f.keyfile
	content, err := os.ReadFile(filepath.Join(f.dir, "keyfile"))
	must(t, errors.Join(err, os.WriteFile(path, content, 0o600)))
	root, err := encryption.AddRootKey(path)
	must(t, err)
	both, err := encryption.LoadKeyfile(path)
	must(t, err)
	f.keys["a"], err = encryption.Rewrap(t.Context(), both, root.ID, f.keys["a"])
	must(t, errors.Join(err, encryption.RemoveRootKey(path, "k1")))
	f.keyfile, err = encryption.LoadKeyfile(path)
	must(t, err)
	f.run(2, map[string]int64{"a": 1})
	must(t, f.problems(old))
	must(t, f.problems(f.keyfile))
}

// Locks and lifecycle rules count from the creation of each object.
func TestAChainNeedsNoOlderObject(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	expired := f.files()
	f.run(2, map[string]int64{"a+": 1, "a": 0})
	f.run(3, map[string]int64{"a": 2})
	for name := range expired {
		must(t, f.store.Delete(t.Context(), name))
	}
	must(t, f.opens("a", f.keyfile))
	if f.problems(nil) == nil {
		t.Error("verify does not miss the expired run")
	}
	f.prune(1)
	must(t, f.problems(f.keyfile))
}

func TestARunDoesNotRelyOnDamagedKeys(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	f.run(2, map[string]int64{"a": 1})
	stored := f.keysObjects("a")
	if len(stored) != 1 {
		t.Fatalf("unchanged keys are stored as %v", stored)
	}
	f.flip(stored[0], headerBytes+3)
	if k, err := f.NewWriter("cluster", day(3)).Keys(t.Context(), f.tip("cluster", f.keys["a"].DomainId)); err != nil || !errors.Is(k.Damage, ErrDamaged) {
		t.Fatalf("%+v, %v", k, err)
	}
	f.run(3, map[string]int64{"a": 2})
	must(t, f.opens("a", f.keyfile))
	if err := f.problems(f.keyfile); err == nil || !strings.Contains(err.Error(), stored[0]) {
		t.Errorf("verify says %v", err)
	}
}

// A job of format 1 reads the newest manifest only if keys/DOMAIN exists, and else that object. Either must stop it.
func TestEachObjectThatFormat1ReadsHasANewerFormat(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0, "b": 0})
	f.run(2, map[string]int64{"a": 0})
	f.prune(0)
	files := f.files()
	for _, name := range []string{KeysRef{}.name(f.keys["a"].DomainId), folder{to: day(2)}.manifest(), prunedName} {
		if !strings.HasPrefix(files[name], "vipkv-backup 2 ") {
			t.Errorf("%s is %.20q", name, files[name])
		}
	}
	newer := bytes.Replace(withHeader(nil), []byte(" 2 "), []byte(" 9 "), 1)
	must(t, f.store.Put(t.Context(), folder{to: day(3)}.manifest(), newer))
	_, listing := f.Catalog(t.Context())
	_, running := f.Tips(t.Context(), "cluster", nil, nil)
	if listing == nil || running == nil {
		t.Errorf("a newer format is not refused: %v; %v", listing, running)
	}
}

func TestForgetDeletesWhatAKilledRunHasLeft(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0, "b": 0})
	domain, files := f.keys["a"].DomainId, f.files()
	for _, name := range append(f.keysObjects("a"), KeysRef{}.name(domain)) {
		must(t, os.WriteFile(filepath.Join(f.dir, keysFolder, "."+filepath.Base(name)+"-123"), []byte(files[f.keysObjects("b")[0]]), 0o600))
	}
	must(t, f.Forget(t.Context(), domain))
	if left := f.keysObjects("a"); len(left) > 0 {
		t.Errorf("left %v", left)
	}
	must(t, f.opens("b", f.keyfile))
}

func TestARefusedForgetHidesNothing(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	f.keys["a"] = f.rotated(f.keys["a"])
	f.run(2, map[string]int64{"a": 0})
	locked := &lockingStore{Store: f.store, locked: f.keysObjects("a")[1:]}
	if err := New(locked).Forget(t.Context(), f.keys["a"].DomainId); !errors.Is(err, store.ErrRefused) {
		t.Fatal(err)
	}
	if s := f.catalog().Tenants[0]; s.Forgotten || !s.Forgetting {
		t.Errorf("the tenant is %+v", s)
	}
	must(t, f.opens("a", f.keyfile))
	must(t, f.Forget(t.Context(), f.keys["a"].DomainId))
	if s := f.catalog().Tenants[0]; !s.Forgotten || s.Forgetting {
		t.Errorf("after the lock has ended, the tenant is %+v", s)
	}
}

package archive

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestMain(m *testing.M) {
	flag.Bool("sample", false, "write the sample of the current format")
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// day returns the timestamp n days after 1970. Day 0 stands for "no predecessor".
func day(n int64) proto.Timestamp { return proto.MakeTimestamp(n*24*3600*1000, 0) }

// fixture is an archive in a directory. Its keyfile is the file "keyfile" there.
type fixture struct {
	*Archive
	t       *testing.T
	dir     string
	keyfile *encryption.Keyfile
	keys    map[string]*internalpb.TenantKeys
	adjust  func(*Part) // if not nil, changes each part of a run
}

func openFixture(t *testing.T, dir string) *fixture {
	path := filepath.Join(dir, "keyfile")
	if err := encryption.CreateKeyfile(path); errors.Is(err, os.ErrExist) {
		must(t, os.Chmod(path, 0o600))
	}
	keyfile, err := encryption.LoadKeyfile(path)
	must(t, err)
	s, err := store.Open(t.Context(), "dir:"+dir, store.Options{})
	must(t, err)
	return &fixture{New(s), t, dir, keyfile, map[string]*internalpb.TenantKeys{}, nil}
}

// run stores a run on a day. from has the day that each tenant continues.
func (f *fixture) run(to int64, from map[string]int64) {
	ctx, t, w := f.t.Context(), f.t, f.NewWriter("cluster", day(to))
	var parts []*Part
	for name, since := range from {
		var err error
		if f.keys[name] == nil {
			f.keys[name], err = encryption.NewTenantKeys(ctx, f.keyfile, "", 1, time.Now())
			must(t, err)
		}
		d, err := encryption.Unlock(ctx, f.keyfile, f.keys[name], encryption.Options{})
		must(t, err)
		p := &Part{Name: name, Domain: d.ID(), From: day(since)}
		rows, err := frame.SealRows(d, frame.Position{From: p.From, To: day(to), Section: frame.Keys},
			[]*vipkvpb.Change{{Kind: vipkvpb.ChangeKind_CHANGE_KIND_PUT, Key: []byte("k"), Value: []byte("v"), Version: uint64(day(to))}})
		must(t, err)
		last, err := frame.SealDescription(d, p.From, day(to), &internalpb.TenantDescription{Frames: []uint32{1, 0, 0}})
		must(t, errors.Join(err, w.StoreKeys(ctx, f.keys[name]), w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Keys, Sealed: rows}),
			w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Description, Sealed: last})))
		if parts = append(parts, p); f.adjust != nil {
			f.adjust(p)
		}
	}
	_, _, err := w.Commit(ctx, parts)
	must(t, err)
}

func (f *fixture) catalog() *Catalog {
	c, err := f.Catalog(f.t.Context())
	must(f.t, err)
	return c
}

func (f *fixture) problems(keys encryption.KeyService) error {
	c, v := f.catalog(), &Verifier{Archive: f.Archive, Keys: keys}
	all := c.Damaged
	for _, tenant := range c.Tenants {
		found, err := v.Tenant(f.t.Context(), tenant)
		all = append(append(all, found...), err)
	}
	return errors.Join(all...)
}

func (f *fixture) flip(name string, offset int) {
	path := filepath.Join(f.dir, name)
	content, err := os.ReadFile(path)
	must(f.t, err)
	content[offset] ^= 1
	must(f.t, os.WriteFile(path, content, 0o600))
}

func TestVerifyNamesEachFlippedObject(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	for name, object := range f.catalog().listing.objects {
		for offset := 0; name != "keyfile" && offset < int(object.Size); offset += 7 {
			f.flip(name, offset)
			if err := f.problems(nil); err == nil || !strings.Contains(err.Error(), name) {
				t.Fatalf("byte %d of %s: %v", offset, name, err)
			}
			f.flip(name, offset)
		}
	}
	must(t, f.problems(f.keyfile))
}

func TestAMissingRunEndsItsChain(t *testing.T) {
	f := openFixture(t, t.TempDir())
	for to := range int64(4) {
		f.run(to+1, map[string]int64{"a": to})
	}
	domain := f.keys["a"].DomainId
	if tips, err := f.Tips(t.Context(), "cluster", []uint64{domain}, 0); err != nil || tips[domain].Incrementals != 3 {
		t.Fatal(tips, err)
	}
	missing := manifestName(runID(day(3)))
	must(t, f.store.Delete(t.Context(), missing))
	for _, at := range []proto.Timestamp{0, day(1) - 1, day(4)} {
		_, _, err := f.catalog().Find("a", at)
		if err == nil || !strings.Contains(err.Error(), missing) || !strings.Contains(err.Error(), Window{day(1), day(2)}.String()) {
			t.Errorf("at %d: %v", at, err)
		}
	}
	if tips, err := f.Tips(t.Context(), "cluster", []uint64{domain}, 0); err != nil || tips[domain].Part != nil || f.problems(nil) == nil {
		t.Fatal(tips, err)
	}
}

// On day 3, the tenant "copy" replaces "acme", and the two swap their names.
func TestAReplacedTenantNeverStandsInForItsSuccessor(t *testing.T) {
	const former, successor, none = "acme", "copy", ""
	for _, c := range []struct {
		name string
		runs [3]map[string]int64 // on the days 2, 5 and 6
		want map[int64]string    // by the day to which "acme" is restored; 0: the newest
	}{
		{"the successor is new to the backup", [3]map[string]int64{{former: 0}, {former: 2, successor: 0}, {former: 5, successor: 5}},
			map[int64]string{2: former, 3: none, 4: none, 5: successor, 0: successor}},
		{"the successor was backed up before", [3]map[string]int64{{former: 0, successor: 0}, {former: 2, successor: 2}, {former: 5, successor: 5}},
			map[int64]string{2: former, 3: successor, 4: successor, 0: successor}},
		{"the successor fails in the last run", [3]map[string]int64{{former: 0}, {former: 2, successor: 0}, {former: 5}},
			map[int64]string{5: successor, 6: none, 0: successor}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := openFixture(t, t.TempDir())
			f.run(2, c.runs[0])
			f.adjust = func(p *Part) {
				if p.Name == former {
					p.Name = successor
				} else {
					p.Name, p.Since = former, day(3)
				}
			}
			f.run(5, c.runs[1])
			f.run(6, c.runs[2])
			check := func(at proto.Timestamp, want string) {
				found, _, err := f.catalog().Find("acme", at)
				if (err != nil) != (want == none) || err == nil && found.Domain != f.keys[want].DomainId {
					t.Errorf("at day %d: got %+v, %v; want the data that began as %q", at/day(1), found, err, want)
				}
			}
			for at, want := range c.want {
				check(day(at), want)
			}
			check(day(3)-1, former)
		})
	}
}

// rotated returns the keys that a rotation leaves.
func (f *fixture) rotated(keys *internalpb.TenantKeys) *internalpb.TenantKeys {
	staged, err := encryption.StageKeys(f.t.Context(), f.keyfile, encryption.KeyfileService, "", keys, time.Now())
	must(f.t, err)
	return encryption.RetireOlder(encryption.ActivateNewest(staged), time.Now())
}

// A cluster and its recovery or copy have the same tenants, and each may rotate their keys.
func TestACopyOfTheClusterOverwritesNoDataKey(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	ofCopy := f.rotated(f.keys["a"])
	f.keys["a"] = f.rotated(f.keys["a"])
	f.run(2, map[string]int64{"a": 1})
	if err := f.NewWriter("copy", day(3)).StoreKeys(t.Context(), ofCopy); !errors.Is(err, ErrKeysRefused) {
		t.Errorf("storing another data key 2: %v", err)
	}
	must(t, f.problems(f.keyfile))
}

// hookedStore calls beforePut before each Put.
type hookedStore struct {
	store.Store
	beforePut func()
}

func (s hookedStore) Put(ctx context.Context, name string, data []byte) error {
	s.beforePut()
	return s.Store.Put(ctx, name, data)
}

func TestARunInProgressDoesNotBringForgottenKeysBack(t *testing.T) {
	f, ctx := openFixture(t, t.TempDir()), t.Context()
	f.run(1, map[string]int64{"early": 0, "late": 0})
	must(t, f.Forget(ctx, f.keys["early"].DomainId))
	racing := New(hookedStore{f.store, func() { must(t, f.Forget(ctx, f.keys["late"].DomainId)) }})
	for name, a := range map[string]*Archive{"early": f.Archive, "late": racing} {
		err := a.NewWriter("cluster", day(2)).StoreKeys(ctx, f.rotated(f.keys[name]))
		if _, stored := f.Keys(ctx, f.keys[name].DomainId); !errors.Is(err, ErrKeysRefused) || !errors.Is(stored, store.ErrMissing) {
			t.Errorf("%s: storing the keys: %v; reading them: %v", name, err, stored)
		}
	}
}

func TestPruneKeepsTheWindowAndAnIntactChain(t *testing.T) {
	for _, c := range []struct {
		name          string
		keep, damaged int64 // days
		forget        bool
		left          []int64
	}{
		{name: "all in the window", keep: 100, left: []int64{1, 2, 3, 4, 5, 6}},
		{name: "the window begins in the first chain", keep: 8, left: []int64{1, 2, 3, 4, 5, 6}},
		{name: "the window begins in the second chain", keep: 6, left: []int64{2, 3, 4, 5, 6}},
		{name: "an idle tenant keeps its only chain", left: []int64{2, 5, 6}},
		{name: "the newest chain is damaged", damaged: 6, left: []int64{2, 3, 4, 5, 6}},
		{name: "a forgotten tenant needs nothing", forget: true, left: []int64{5, 6}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := openFixture(t, t.TempDir())
			for i, from := range []map[string]int64{{"a": 0}, {"a": 1, "b": 0}, {"a": 0}, {"a": 3}, {"a": 0}, {"a": 5}} {
				f.run(int64(i+1), from)
			}
			if c.damaged != 0 {
				f.flip(objectName(runID(day(c.damaged)), 0), 40)
			}
			if c.forget {
				must(t, f.Forget(t.Context(), f.keys["b"].DomainId))
			}
			pruned, err := f.Prune(t.Context(), PruneOptions{Now: time.UnixMilli(day(10).Physical()), Keep: time.Duration(c.keep) * 24 * time.Hour})
			must(t, err)
			var left []int64
			for _, m := range f.catalog().Runs {
				left = append(left, int64(m.To/day(1)))
			}
			if !slices.Equal(left, c.left) || (len(pruned.Problems) > 0) != (c.damaged != 0) || (f.problems(f.keyfile) != nil) != (c.damaged != 0) {
				t.Errorf("left %v, want %v; %v; %v", left, c.left, pruned.Problems, f.problems(f.keyfile))
			}
		})
	}
}

func TestSampleOfFormat1(t *testing.T) {
	const sample = "testdata/format-1"
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		f := openFixture(t, sample)
		f.run(1, map[string]int64{"a": 0})
		f.run(2, map[string]int64{"a": 1})
	}
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(sample)))
	f := openFixture(t, dir)
	must(t, f.problems(f.keyfile))
	if _, chain, err := f.catalog().Find("a", day(1)+1); err != nil || len(chain) != 2 {
		t.Fatal(chain, err)
	}
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"to":"9","objects":[9],"tenants":[{"name":"a","frames":[{"section":4,"length":9}]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if back, err := checkHeader(withHeader(body)); err != nil || !bytes.Equal(back, body) {
			t.Fatal(err)
		}
		if m, err := parseManifest(body); err == nil {
			c := &Catalog{Runs: []*Manifest{m}, listing: &listing{}}
			c.link()
			_, _, _ = c.Find("a", 0)
		} else if !errors.Is(err, ErrDamaged) {
			t.Fatal(err)
		}
	})
}

package archive

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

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
	t         *testing.T
	dir       string
	keyfile   *encryption.Keyfile
	keys      map[string]*internalpb.TenantKeys
	adjust    func(*Part) // if not nil, changes each part of a run
	omitted   []Omission
	cluster   string // that makes the runs
	only      []string
	members   bool // each part gets a frame of members
	annotated bool // the parts get an annotation
	times     bool // each part gets a record with an original time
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
	return &fixture{Archive: New(s), t: t, dir: dir, cluster: "cluster", keyfile: keyfile, keys: map[string]*internalpb.TenantKeys{}}
}

// run stores a run on a day. from has the day that each tenant continues; a name with a plus is a second part.
func (f *fixture) run(to int64, from map[string]int64) {
	ctx, t, w := f.t.Context(), f.t, f.NewWriter(f.cluster, day(to))
	var parts []*Part
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(from))) {
		since, name := from[name], strings.TrimSuffix(name, "+")
		var err error
		if f.keys[name] == nil {
			f.keys[name], err = encryption.NewTenantKeys(ctx, f.keyfile, "", 1, time.Now())
			must(t, err)
		}
		d, err := encryption.Unlock(ctx, f.keyfile, f.keys[name], encryption.Options{})
		must(t, err)
		p := &Part{Name: name, ID: uint32(d.ID()), Domain: d.ID(), From: day(since)}
		rows, err := frame.SealRows(d, frame.Position{From: p.From, To: day(to), Section: frame.Keys},
			[]*vipkvpb.Change{{Kind: vipkvpb.ChangeKind_CHANGE_KIND_PUT, Key: []byte("k"), Value: []byte("v"), Version: uint64(day(to))}})
		must(t, err)
		must(t, errors.Join(f.storeKeys(w, p, f.keys[name]), w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Keys, Sealed: rows})))
		counts := frame.Counts{1, 0, 0}
		if p.Conversations = f.members; f.members {
			counts = frame.Counts{1, 0, 0, 0, 1}
			rows, err := frame.SealRows(d, frame.Position{From: p.From, To: day(to), Section: frame.Members}, []*vipkvpb.Change{
				{Kind: vipkvpb.ChangeKind_CHANGE_KIND_MEMBER, Key: []byte("s"), Member: &vipkvpb.Member{User: "ada"}, Removed: true}})
			must(t, errors.Join(err, w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Members, Sealed: rows})))
		}
		if p.OriginalTimes = f.times; f.times {
			counts = frame.Counts{1, 0, 1}.WithOriginalTimes()
			rows, err := frame.SealRows(d, frame.Position{From: p.From, To: day(to), Section: frame.Records}, []*vipkvpb.Change{
				{Kind: vipkvpb.ChangeKind_CHANGE_KIND_APPEND, Key: []byte("s"), Version: uint64(day(to)),
					Record: &vipkvpb.Record{Seq: 1, Version: uint64(day(to)), TimeMs: 1000}}})
			must(t, errors.Join(err, w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Records, Sealed: rows})))
		}
		if p.Annotations = f.annotated; f.annotated {
			counts = frame.Counts{1, 0, 1}.WithAnnotations()
			rows, err := frame.SealRows(d, frame.Position{From: p.From, To: day(to), Section: frame.Records}, []*vipkvpb.Change{
				{Kind: vipkvpb.ChangeKind_CHANGE_KIND_ANNOTATION, Key: []byte("s"), Version: uint64(day(to)),
					Annotation: &vipkvpb.AnnotationChange{Seq: 1, User: "ada", Value: []byte("+1")}}})
			must(t, errors.Join(err, w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Records, Sealed: rows})))
		}
		last, err := frame.SealDescription(d, p.From, day(to), &internalpb.TenantDescription{Frames: counts})
		must(t, errors.Join(err, w.Add(ctx, p, &vipkvpb.BackupFrame{Section: frame.Description, Sealed: last})))
		if parts = append(parts, p); f.adjust != nil {
			f.adjust(p)
		}
	}
	_, _, err := w.Commit(ctx, parts, f.only, f.omitted)
	must(t, err)
}

func (f *fixture) tip(cluster string, domain uint64) Tip {
	tips, err := f.Tips(f.t.Context(), cluster, map[uint64]proto.Timestamp{domain: 0}, nil)
	must(f.t, err)
	return tips[domain]
}

func (f *fixture) storeKeys(w *Writer, p *Part, keys *internalpb.TenantKeys) error {
	p.Domain = keys.DomainId
	k, err := w.Keys(f.t.Context(), f.tip(w.run.Cluster, p.Domain))
	must(f.t, err)
	encoded, err := gproto.Marshal(keys)
	must(f.t, err)
	_, err = k.Store(f.t.Context(), p, encoded)
	return err
}

// files returns the content of the archive's files, by name.
func (f *fixture) files() map[string]string {
	files := map[string]string{}
	must(f.t, fs.WalkDir(os.DirFS(f.dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || name == "keyfile" {
			return err
		}
		content, err := os.ReadFile(filepath.Join(f.dir, name))
		files[name] = string(content)
		return err
	}))
	return files
}

func (f *fixture) catalog() *Catalog {
	c, err := f.Catalog(f.t.Context())
	must(f.t, err)
	return c
}

func (f *fixture) problems(keys encryption.KeyService) error {
	c, v := f.catalog(), &Verifier{Archive: f.Archive, Keys: keys}
	found, err := v.Tenants(f.t.Context(), c, c.Tenants)
	return errors.Join(append(found, err)...)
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
	for name, content := range f.files() {
		for offset := 0; len(content) > headerBytes && offset < len(content); offset += 7 { // the guard has no content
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
	if tip := f.tip("cluster", domain); tip.Incrementals != 3 || tip.First != day(1) {
		t.Fatal(tip)
	}
	missing := folder{to: day(3)}.manifest()
	must(t, f.store.Delete(t.Context(), missing))
	for _, at := range []proto.Timestamp{0, day(1) - 1, day(4)} {
		_, _, err := f.catalog().Find(t.Context(), "a", at)
		if err == nil || !strings.Contains(err.Error(), missing) || !strings.Contains(err.Error(), Window{day(1), day(2)}.String()) {
			t.Errorf("at %d: %v", at, err)
		}
	}
	if tip := f.tip("cluster", domain); tip.Part != nil || f.problems(nil) == nil {
		t.Fatal(tip)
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
				found, _, err := f.catalog().Find(t.Context(), "acme", at)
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

// keysObjects returns the files with a tenant's keys, temporary ones included.
func (f *fixture) keysObjects(name string) (found []string) {
	for file, content := range f.files() {
		if strings.HasPrefix(file, keysFolder) && strings.Contains(file, DomainText(f.keys[name].DomainId)) && len(content) > headerBytes {
			found = append(found, file)
		}
	}
	slices.Sort(found)
	return found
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
	if err := f.storeKeys(f.NewWriter("copy", day(3)), &Part{}, ofCopy); !errors.Is(err, ErrKeysRefused) {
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
		err := f.storeKeys(a.NewWriter("cluster", day(2)), &Part{}, f.rotated(f.keys[name]))
		if stored := f.keysObjects(name); !errors.Is(err, ErrKeysRefused) || len(stored) > 0 {
			t.Errorf("%s: storing the keys: %v; left: %v", name, err, stored)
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
				f.flip(folder{to: day(c.damaged)}.object(0), 40)
			}
			if c.forget {
				must(t, f.Forget(t.Context(), f.keys["b"].DomainId))
			}
			pruned := f.prune(c.keep)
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

// openSample returns a copy of a committed archive, in which the tenant "a" has a chain of two parts from day 1 on.
func openSample(t *testing.T, sample string) *fixture {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(sample)))
	f := openFixture(t, dir)
	must(t, f.problems(f.keyfile))
	if _, chain, err := f.catalog().Find(t.Context(), "a", day(1)+1); err != nil || len(chain) != 2 {
		t.Fatal(chain, err)
	}
	return f
}

func TestSampleOfFormat1(t *testing.T) { openSample(t, "testdata/format-1") }

// The sample has a repacked run, a replacement, a rotation, an omitted and a forgotten tenant.
func TestSampleOfFormat2(t *testing.T) {
	const sample = "testdata/format-2"
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		f := openFixture(t, sample)
		f.run(1, map[string]int64{"a": 0, "b": 0, "c": 0})
		f.run(2, map[string]int64{"a": 1, "b": 1})
		f.keys["b"], f.omitted = f.rotated(f.keys["b"]), []Omission{{Domain: 7}}
		f.adjust = f.replaced("a", "b", day(2)+1)
		f.run(3, map[string]int64{"b+": 2, "b": 0})
		must(t, f.Forget(t.Context(), f.keys["c"].DomainId))
		f.prune(0)
	}
	c := openSample(t, sample).catalog()
	var got []string
	for _, s := range c.Tenants {
		got = append(got, fmt.Sprint(s.NameAt(day(1)), " ", s.Name, " ", s.Windows(), s.Gone, len(c.Successors(s, 0))))
	}
	want := []string{fmt.Sprint("a a ", []Window{{day(3), day(3)}}, false, 0), fmt.Sprint("a b ", []Window{{day(1), day(2)}}, true, 1)}
	if !slices.Equal(got, want) || c.Runs[0].Edition == 0 || len(c.Runs[2].Omitted) != 1 {
		t.Errorf("got %q, want %q; the runs are %v", got, want, c.Runs)
	}
}

func TestSampleOfFormat3(t *testing.T) {
	checkRaisedFormat(t, 3, func(f *fixture) { f.members = true })
}
func TestSampleOfFormat4(t *testing.T) { checkRaisedFormat(t, 4, func(f *fixture) { f.times = true }) }
func TestSampleOfFormat5(t *testing.T) {
	checkRaisedFormat(t, 5, func(f *fixture) { f.annotated = true })
}

// checkRaisedFormat checks a sample whose second run has the rows that enable adds. Only that run's manifest has the format.
func checkRaisedFormat(t *testing.T, format int, enable func(*fixture)) {
	sample := fmt.Sprint("testdata/format-", format)
	write := func(f *fixture) *fixture {
		f.run(1, map[string]int64{"a": 0})
		enable(f)
		f.run(2, map[string]int64{"a": 1})
		return f
	}
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		write(openFixture(t, sample))
	}
	for _, f := range []*fixture{openSample(t, sample), write(openFixture(t, t.TempDir()))} {
		for name, content := range f.files() {
			if strings.HasPrefix(content, fmt.Sprintf("vipkv-backup %d ", format)) != (name == folder{to: day(2)}.manifest()) {
				t.Errorf("%s is %.20q", name, content)
			}
		}
	}
}

func TestVerifyNoticesMembersThatAManifestLacks(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.members, f.adjust = true, func(p *Part) {
		p.Frames = slices.DeleteFunc(p.Frames, func(ref FrameRef) bool { return ref.Section == frame.Members })
	}
	f.run(1, map[string]int64{"a": 0})
	if err := f.problems(f.keyfile); err == nil || !strings.Contains(err.Error(), "0 frames of members") {
		t.Errorf("got %v", err)
	}
}

// replaced returns an adjustment for the runs after the tenant by has replaced the tenant name.
func (f *fixture) replaced(name, by string, at proto.Timestamp) func(*Part) {
	return func(p *Part) {
		p.Successions = []Succession{{f.keys[name].DomainId, f.keys[by].DomainId, at, name, by}}
		if p.Name == by {
			p.Name, p.Since = name, at
		} else {
			p.Name = by
		}
	}
}

// prune keeps some days before day 10.
func (f *fixture) prune(keep int64) Pruned {
	pruned, err := f.Prune(f.t.Context(), PruneOptions{Now: time.UnixMilli(day(10).Physical()), Keep: time.Duration(keep) * 24 * time.Hour})
	must(f.t, err)
	return pruned
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"to":"9","objects":[9],"tenants":[{"name":"a","frames":[{"section":4,"length":9}]}]}`))
	f.Add([]byte(`{"to":"9","objects":[9],"tenants":[{"conversations":true,"frames":[{"section":5,"length":1},{"section":4,"length":8}]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if back, err := checkHeader(withHeader(body)); err != nil || !bytes.Equal(back, body) {
			t.Fatal(err)
		}
		if m, err := parseManifest(body); err == nil {
			c := newCatalog(nil, nil, scope{})
			c.add(m)
			c.finish()
			for _, s := range c.Tenants {
				_, _ = s.Windows(), c.Successors(s, 0)
			}
		} else if !errors.Is(err, ErrDamaged) {
			t.Fatal(err)
		}
	})
}

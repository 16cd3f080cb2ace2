package archive

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// detach makes the fixture's later full parts detached, and its incremental ones as a job would.
func (f *fixture) detach() {
	f.adjust = func(p *Part) {
		if tip := f.tip(f.cluster, p.Domain); p.From == 0 {
			p.Detached, p.Frames = true, nil
		} else if tip.First == 0 {
			p.Awaits = tip.Unfinished.To
		}
	}
}

func (f *fixture) resume(domain uint64) *FullWriter {
	w, err := f.ResumeFull(f.t.Context(), f.tip(f.cluster, domain).Unfinished)
	must(f.t, err)
	return w
}

// addPiece stores the next piece of a part that has two with a row each, and one with the description. The last commits the part.
func (f *fixture) addPiece(w *FullWriter) (finished bool) {
	ctx, t := f.t.Context(), f.t
	d, err := encryption.Unlock(ctx, f.keyfile, w.keys.previous, encryption.Options{})
	must(t, err)
	cursor, _ := w.Cursor()
	next := &vipkvpb.BackupFrame{Section: frame.Keys}
	resp := &vipkvpb.ReadBackupResponse{Frames: []*vipkvpb.BackupFrame{next}}
	if len(cursor) == 2 {
		next.Section = frame.Description
		next.Sealed, err = frame.SealDescription(d, 0, w.part.To, &internalpb.TenantDescription{Frames: frame.Counts{2, 0, 0}})
		must(t, errors.Join(err, w.Add(ctx, resp, 0), w.Commit(ctx, w.part.To+1)))
		return true
	}
	resp.Cursor, resp.Rows = append(cursor, 'k'), 1
	next.Sealed, err = frame.SealRows(d, frame.Position{To: w.part.To, Section: frame.Keys, Index: uint32(len(cursor))},
		[]*vipkvpb.Change{{Kind: vipkvpb.ChangeKind_CHANGE_KIND_PUT, Key: resp.Cursor}})
	must(t, errors.Join(err, w.Add(ctx, resp, pieceAgeMax)))
	return false
}

// finishFull stores each missing piece with a new writer.
func (f *fixture) finishFull(domain uint64) {
	for finished := false; !finished; {
		finished = f.addPiece(f.resume(domain))
	}
}

// expectChains verifies the archive, and compares the days of its chains and its number of objects in fulls/.
func (f *fixture) expectChains(want string, objects int) {
	f.t.Helper()
	must(f.t, f.problems(f.keyfile))
	var got []string
	for _, s := range f.catalog().Tenants {
		for _, w := range s.spans {
			got = append(got, fmt.Sprintf("%s%d-%d", s.Name, w.First/day(1), w.Last/day(1)))
		}
	}
	if strings.Join(got, " ") != want || len(f.fullObjects()) != objects {
		f.t.Fatalf("got %v and %v, want %s and %d objects", got, f.fullObjects(), want, objects)
	}
}

func (f *fixture) fullObjects() (names []string) {
	for name := range f.files() {
		if strings.HasPrefix(name, fullsFolder) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// The sample has a finished, an abandoned and two unfinished parts, of which one is a tenant's first.
func TestSampleOfFormat7(t *testing.T) {
	const sample = "testdata/format-7"
	write := func(f *fixture) *fixture {
		f.detach()
		f.run(1, map[string]int64{"a": 0, "b": 0})
		must(t, f.Abandon(t.Context(), FullID{f.keys["b"].DomainId, day(1)}))
		f.finishFull(f.keys["a"].DomainId)
		f.run(2, map[string]int64{"a+": 1, "a": 0, "b": 0})
		f.addPiece(f.resume(f.keys["b"].DomainId))
		f.run(3, map[string]int64{"b": 2})
		return f
	}
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		write(openFixture(t, sample))
	}
	for _, f := range []*fixture{openSample(t, sample), write(openFixture(t, t.TempDir()))} {
		for name, content := range f.files() {
			if strings.HasPrefix(content, "vipkv-backup 7 ") != (strings.HasSuffix(name, "MANIFEST") || strings.HasPrefix(name, fullsFolder)) {
				t.Errorf("%s is %.20q", name, content)
			}
		}
		f.expectChains("a1-2", 6)
		for _, p := range f.catalog().Unfinished() {
			f.finishFull(p.Domain)
		}
		f.expectChains("a1-2 a2-2 b2-3", 13)
	}
}

func TestPruneKeepsWhatUnfinishedFullBackupsNeed(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(4, map[string]int64{"a": 0})
	f.detach()
	f.run(5, map[string]int64{"a+": 4, "a": 0, "b": 0})
	f.run(6, map[string]int64{"a": 5, "b": 5})
	a, b := f.keys["a"].DomainId, f.keys["b"].DomainId
	f.addPiece(f.resume(b))
	f.prune(0)
	f.expectChains("a4-6", 1)
	if absent := f.catalog().AbsentAt(0); len(absent) != 1 || absent[0].Name != "b" {
		t.Errorf("the absent tenants are %v", absent)
	}

	tips := map[uint64]Tip{a: f.tip(f.cluster, a), b: f.tip(f.cluster, b)}
	f.finishFull(a)
	f.prune(0)
	f.expectChains("a5-6", 5)
	if superseded, err := f.Superseded(t.Context(), tips); err != nil || len(superseded) > 0 {
		t.Errorf("a run that has overlapped the end of the full backup gets %v, %v", superseded, err)
	}

	f.run(7, map[string]int64{"a+": 6, "a": 0, "b": 6})
	f.finishFull(a)
	f.prune(0) // only b needs the runs 5 and 6
	f.finishFull(b)
	f.expectChains("a5-7 a7-7 b5-7", 12)
	f.prune(0) // repacks them
	f.expectChains("a7-7 b5-7", 8)
}

func TestPruneDeletesFullBackupsThatCannotEnd(t *testing.T) {
	f, ctx := openFixture(t, t.TempDir()), t.Context()
	f.run(4, map[string]int64{"a": 0})
	f.detach()
	f.run(5, map[string]int64{"a+": 4, "a": 0, "forgotten": 0, "idle": 0})
	for _, keys := range f.keys {
		f.addPiece(f.resume(keys.DomainId))
	}
	f.run(6, map[string]int64{"a": 5, "idle": 5})
	gone, err := f.catalog().ToForget("forgotten")
	must(t, err)
	if _, err := f.catalog().ToForget("idle"); !errors.As(err, new(*UnsafeNameError)) {
		t.Errorf("forgetting a tenant that serves: %v", err)
	}
	must(t, errors.Join(f.Forget(ctx, gone.Domain), f.Abandon(ctx, FullID{f.keys["a"].DomainId, day(5)})))
	f.prune(9)
	f.expectChains("a4-6", 2)
	if tip := f.tip(f.cluster, f.keys["a"].DomainId); !tip.Abandoned || tip.First != day(4) {
		t.Errorf("the tip is %+v", tip)
	}
	_, err = f.Prune(ctx, PruneOptions{Now: time.Now().Add(continuableFor + time.Hour)})
	must(t, err)
	f.expectChains("a4-6", 0)
}

func TestTwoWritersDoNotDamageAFullBackup(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.detach()
	f.run(1, map[string]int64{"a": 0})
	late := f.resume(f.keys["a"].DomainId)
	f.addPiece(late)
	f.finishFull(f.keys["a"].DomainId)
	before := f.files()
	f.addPiece(late)
	f.addPiece(late)
	for name, content := range f.files() {
		if old, existed := before[name]; existed && old != content {
			t.Errorf("%s was replaced", name)
		}
	}
	f.expectChains("a1-1", 6)
}

func TestDamageOfADetachedPartIsNoticed(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.detach()
	f.run(1, map[string]int64{"a": 0})
	f.finishFull(f.keys["a"].DomainId)
	names := f.fullObjects()
	for _, name := range names {
		f.flip(name, 100)
		if f.prune(0); !strings.Contains(fmt.Sprint(f.problems(nil)), name) {
			t.Errorf("with a flipped bit in %s: %v", name, f.problems(nil))
		}
		f.flip(name, 100)
	}
	f.expectChains("a1-1", 4)
	must(t, os.Remove(filepath.Join(f.dir, names[2])))
	tenant, chain, err := f.catalog().Find(t.Context(), "a", 0)
	must(t, err)
	if err := tenant.CheckObjects(t.Context(), chain); !errors.As(err, new(*IncompleteError)) || f.tip(f.cluster, tenant.Domain).Part != nil {
		t.Errorf("a restore or a run has not noticed a missing piece: %v", err)
	}
}

func FuzzPiece(f *testing.F) {
	f.Add([]byte(`{"domain":"1","to":"2","keys":["0000000000000002-0000000000000000"],"sections":[{"section":1,"pieces":2}],` +
		`"attempts":[{"id":"3"},{"first":1,"id":"4"}]}` + "\n\x01x"))
	f.Add([]byte(`{"domain":"1","to":"2","keys":["0000000000000002-0000000000000000"],"sections":[{"section":1,"pieces":1}],` +
		`"attempts":[{"id":"3"}],"spans":[{"section":1,"pieces":1,"attempts":[{"id":"4"}]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		p, err := parsePiece(body, FullID{1, 2})
		if errors.Is(err, ErrDamaged) {
			return
		}
		must(t, err)
		for _, c := range p.series() {
			if id, _, ok := parseFullName(c.piece(max(c.pieces()-1, 0))); !ok || id != p.FullID {
				t.Fatal(id, ok)
			}
		}
	})
}

package archive

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/store"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// addSpanPiece is addPiece for a part whose spans have two, no and two frames. It writes the last span first.
func (f *fixture) addSpanPiece(w *FullWriter) (finished bool) {
	ctx, t, counts := f.t.Context(), f.t, []uint32{2, 0, 2}
	d, err := encryption.Unlock(ctx, f.keyfile, w.keys.previous, encryption.Options{})
	must(t, err)
	planned := &vipkvpb.BackupSpan{Section: frame.Keys, Cursor: []byte{0}}
	divided, err := w.Divide(ctx, []*vipkvpb.BackupSpan{planned, planned, planned})
	if must(t, err); divided {
		return false
	}
	for _, i := range []uint32{2, 1, 0} {
		cursor, more := w.Spans()[i].Cursor()
		if !more {
			continue
		}
		n := uint32(cursor[0])
		resp := &vipkvpb.ReadBackupResponse{Cursor: []byte{cursor[0] + 1}, SpanEnded: n+1 >= counts[i]}
		if n < counts[i] {
			sealed, err := frame.SealRows(d, frame.Position{To: w.part.To, Section: frame.Keys, Index: frame.SpanIndex(i, n)},
				[]*vipkvpb.Change{{Kind: vipkvpb.ChangeKind_CHANGE_KIND_PUT, Key: fmt.Append(nil, i, n)}})
			must(t, err)
			resp.Rows, resp.Frames = 1, []*vipkvpb.BackupFrame{{Section: frame.Keys, Sealed: sealed}}
		}
		must(t, w.Spans()[i].Add(ctx, resp, pieceAgeMax))
		return false
	}
	if cursors := fmt.Sprint(w.Join()); cursors != "[[2] [1] [2]]" || w.Progress().Rows != 4 {
		t.Errorf("the spans have ended at %s, with %+v", cursors, w.Progress())
	}
	sealed, err := frame.SealDescription(d, 0, w.part.To, &internalpb.TenantDescription{Frames: frame.Counts{4, 0, 0}, SpanFrames: counts})
	resp := &vipkvpb.ReadBackupResponse{Frames: []*vipkvpb.BackupFrame{{Section: frame.Description, Sealed: sealed}}}
	must(t, errors.Join(err, w.Add(ctx, resp, 0), w.Commit(ctx, w.part.To+1)))
	return true
}

// finishSpans stores each missing piece with a new writer.
func (f *fixture) finishSpans(domain uint64) {
	for finished := false; !finished; {
		finished = f.addSpanPiece(f.resume(domain))
	}
}

// announce returns an archive with an unfinished part, and that part's domain.
func announce(t *testing.T, dir string) (*fixture, uint64) {
	f := openFixture(t, dir)
	f.detach()
	f.run(1, map[string]int64{"a": 0})
	return f, f.keys["a"].DomainId
}

// The sample has a finished part with spans, and one that was interrupted within a span.
func TestSampleOfFormat8(t *testing.T) {
	const sample = "testdata/format-8"
	write := func(dir string) *fixture {
		f, domain := announce(t, dir)
		f.finishSpans(domain)
		f.run(2, map[string]int64{"a+": 1, "a": 0})
		for range 5 {
			f.addSpanPiece(f.resume(domain))
		}
		return f
	}
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		write(sample)
	}
	for _, f := range []*fixture{openSample(t, sample), write(t.TempDir())} {
		for name, content := range f.files() {
			if strings.HasPrefix(content, "vipkv-backup 8 ") != strings.HasPrefix(name, fullsFolder) {
				t.Errorf("%s is %.20q", name, content)
			}
		}
		f.prune(0)
		f.expectChains("a1-2", 13)
		f.finishSpans(f.catalog().Unfinished()[0].Domain)
		f.expectChains("a1-2 a2-2", 16)
		f.prune(0)
		f.expectChains("a2-2", 8)
	}
}

// The span without frames has a piece too, which only the list of pieces misses.
func TestALockedKeyHidesNoMissingPiece(t *testing.T) {
	f, domain := announce(t, t.TempDir())
	f.finishSpans(domain)
	ctx := t.Context()
	tenant, _, err := f.catalog().Find(ctx, "a", 0)
	must(t, err)
	keys, err := f.Keys(ctx, tenant.Summary)
	must(t, err)
	part, locked := tenant.Parts()[0], &Unlocked{keys: keys, locked: map[uint32]error{f.keys["a"].Deks[0].Id: ErrLocked}}
	expect := func(want error) {
		if err := (&Verifier{Archive: f.Archive}).part(ctx, part, nil, locked); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	expect(ErrLocked)
	files := f.files()
	for _, series := range part.done.series() {
		name := series.piece(0)
		must(t, f.store.Delete(ctx, name))
		expect(store.ErrMissing)
		must(t, f.store.Put(ctx, name, []byte(files[name])))
	}
}

func TestTwoPlansDoNotMix(t *testing.T) {
	f, domain := announce(t, t.TempDir())
	first, second := f.resume(domain), f.resume(domain)
	for range 3 {
		f.addSpanPiece(first)
		f.addSpanPiece(second)
	}
	f.finishSpans(domain)
	f.expectChains("a1-1", 8+3)
}

func TestPartThatHasBegunIsNotDivided(t *testing.T) {
	f, domain := announce(t, t.TempDir())
	f.addPiece(f.resume(domain))
	if divided, err := f.resume(domain).Divide(t.Context(), []*vipkvpb.BackupSpan{{}, {}}); divided || err != nil {
		t.Fatal(divided, err)
	}
	f.finishFull(domain)
	f.expectChains("a1-1", 4)
}

func TestLossInASpanIsNoticed(t *testing.T) {
	f, domain := announce(t, t.TempDir())
	f.finishSpans(domain)
	for _, name := range f.fullObjects()[1:] {
		path, aside := filepath.Join(f.dir, name), filepath.Join(t.TempDir(), "piece")
		if must(t, os.Rename(path, aside)); !strings.Contains(fmt.Sprint(f.problems(nil)), name) {
			t.Errorf("without %s: %v", name, f.problems(nil))
		}
		must(t, os.Rename(aside, path))
	}
	id := FullID{domain, day(1)}
	whole := f.files()[id.name(doneSuffix)]
	for name, change := range map[string]func(*checkpoint){
		"a span's last frame": func(c *checkpoint) { c.Spans[0].Frames-- },
		"the last span":       func(c *checkpoint) { c.Spans = c.Spans[:2] },
	} {
		mark, err := parseCheckpoint([]byte(whole[headerBytes:]), id)
		must(t, err)
		change(mark)
		body, err := json.Marshal(mark)
		must(t, errors.Join(err, f.store.Put(t.Context(), id.name(doneSuffix), append(header(Format, body), body...))))
		if problems := fmt.Sprint(f.problems(f.keyfile)); !strings.Contains(problems, "but there were") {
			t.Errorf("with a mark that lacks %s: %s", name, problems)
		}
	}
}

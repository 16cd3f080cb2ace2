package importer

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestTableMovesToAFileAndKeepsAllEntries(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	const entries, width = 8000, 62 // slots of 512 bytes
	var table digestTable
	defer table.close()
	words := make([]uint64, width)
	for i := range uint64(entries + 100) { // the last ones replace the first
		words[width-1] = i
		if err := table.put(keyOf(fmt.Sprint(i%entries)), words...); err != nil {
			t.Fatal(err)
		}
	}
	if _, inFile := table.slots.(*os.File); !inFile || table.count != entries || len(must(os.ReadDir(dir))) != 0 {
		t.Errorf("%d entries in a %T", table.count, table.slots)
	}
	for i := uint64(100); i < entries+100; i++ {
		if found := must(table.get(keyOf(fmt.Sprint(i%entries)), words)); !found || words[width-1] != i {
			t.Fatalf("entry %d: %t, %d", i, found, words[width-1])
		}
	}
	if must(table.get(keyOf("missing"), words)) {
		t.Error("found a key that was never put")
	}
}

// Each stream is parked and restored between any two of its batches.
func TestParkedStreamsContinue(t *testing.T) {
	c := newImportCase(t)
	c.cfg.streamsMax, c.cfg.Batch, c.cfg.Times = 1, 1, TimesOriginal
	c.expect(sample(60), 60, 0, 0)
	if got, err := c.run(t.Context(), sample(90)); err != nil || got.Counts != (Counts{2, 14, 90, 30, 60}) {
		t.Fatalf("%+v, %v", got, err)
	}
	c.cfg.Continue = true
	c.expect(part(80, 120), 30, 10, 0)
	c.verify(sample(120))

	// A doubt is settled by a later message, or else outlives the parking of its stream.
	c.cfg.Continue, c.cfg.Parallel = false, 1
	must(c.client("t0").Redact(t.Context(), "c0", 1))
	c.expect(sample(20), 0, 20, 1)
	c.expectMismatch(sample(14), "line 1: the message's record was")
}

// generated is a file with one message for each conversation. It calls at before each.
type generated struct {
	next, count int
	at          func(next int)
	rest        strings.Reader
}

func (g *generated) Read(p []byte) (int, error) {
	if g.rest.Len() == 0 {
		if g.at(g.next); g.next == g.count {
			return 0, io.EOF
		}
		g.rest.Reset(fmt.Sprintf("acme,c%d,ada,1,1700000000,hi\n", g.next))
		g.next++
	}
	return g.rest.Read(p)
}

// The tables in memory are the only part that may still grow, and they have a limit. A stream alone takes 400 bytes.
func TestMemoryDoesNotGrowWithConversations(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: reads 200,000 conversations")
	}
	const half = 100_000
	var live []int64
	file := &generated{count: 2 * half, at: func(next int) {
		if next > 0 && next%half == 0 {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			live = append(live, int64(stats.HeapAlloc))
		}
	}}
	got, err := Run(t.Context(), Config{Batch: 64, Parallel: 2, DryRun: true, Times: TimesOriginal, streamsMax: 1000},
		io.MultiReader(strings.NewReader(table), file))
	if t.Logf("the live heap has %d bytes after %d conversations, and %d after twice as many", live[0], half, live[1]); err != nil ||
		got.Conversations != 2*half || live[1]-live[0] > 20*half {
		t.Errorf("%+v, %v", got, err)
	}
}

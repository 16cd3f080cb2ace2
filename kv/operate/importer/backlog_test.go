package importer

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestPackedMessageKeepsItsFields(t *testing.T) {
	for _, m := range []message{{}, {file: "f", line: 1, tenant: "t", conversation: "c", clientID: "i", sender: "s", body: make([]byte, 1<<20),
		verbatim: []byte("v"), verbatimMs: 2, timeMs: 1 << 50, sentMs: -4}} {
		if got := unpack(m.pack()); !m.packable() || !reflect.DeepEqual(got, m) {
			t.Errorf("line %d has changed", m.line)
		}
	}
}

// The records of one append share their version.
func TestInterleavedMessagesShareAppends(t *testing.T) {
	const conversations, each = 200, 40
	c := newImportCase(t)
	c.cfg.Batch, c.cfg.Parallel = 64, 16
	c.expect(interleaved(conversations, each), conversations*each, 0, 0)
	records, appends := must(c.client("acme").Read(t.Context(), "c0", client.ReadOptions{})).Records, map[uint64]bool{}
	for i, r := range records {
		appends[r.Version] = true
		if r.ClientID != fmt.Sprint(i) {
			t.Fatalf("record %d has the id %s", i, r.ClientID)
		}
	}
	if len(records) != each || len(appends) > 4 { // a stalled reader ends a batch early
		t.Errorf("%d records in %d appends", len(records), len(appends))
	}
}

func interleaved(conversations, each int) string {
	var file strings.Builder
	for i := range conversations * each {
		fmt.Fprintf(&file, "acme,c%d,ada,%d,1700000000,hi\n", i%conversations, i/conversations)
	}
	return table + file.String()
}

// countCalls imports and verifies a file, and returns the import's calls by method. Its first append is delayed.
func (c *importCase) countCalls(file string, delay time.Duration) map[string]int {
	var mu sync.Mutex
	calls := map[string]int{}
	c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
		mu.Lock()
		calls[call.Method]++
		first := call.Method == "Import" && calls[call.Method] == 1
		mu.Unlock()
		if first {
			<-time.After(delay)
		}
		return nil
	})
	must(c.run(c.t.Context(), file))
	c.cluster.Before(nil)
	c.verify(file)
	return calls
}

func TestSlowAppendCausesNoFurtherCalls(t *testing.T) {
	const conversations, batches = 20, 3
	c := newImportCase(t)
	c.cfg.Batch, c.cfg.Members = 64, true
	calls := c.countCalls(interleaved(conversations, batches*c.cfg.Batch), 4*patience)
	for method, each := range map[string]int{"Import": batches, "Head": 1, "Get": 1, "SetMembers": 1, "MarkRead": 1, "Put": 1} {
		if calls[method] != each*conversations {
			t.Errorf("want %d calls of %s: %v", each*conversations, method, calls)
		}
	}
}

// The backlog has room for ten messages of each conversation, so emptying it whenever it is full would take 400 appends.
func TestFullBacklogAppendsItsOldestGroups(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Batch, c.cfg.Parallel, c.cfg.backlogBytesMax = 1000, 1, 28_000
	if got := c.countCalls(interleaved(20, 200), 0)["Import"]; got < 180 || got > 260 {
		t.Errorf("%d appends", got)
	}
}

func TestSilentPipeEmptiesTheBacklog(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Batch = 10_000
	silent, end := io.Pipe()
	c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "Import" {
			return end.Close()
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(Run(ctx, c.cfg, io.MultiReader(strings.NewReader(sample(1000)), silent)))
	c.verify(sample(1000))
}

package importer

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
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
	var file strings.Builder
	for i := range conversations * each {
		fmt.Fprintf(&file, "acme,c%d,ada,%d,1700000000,hi\n", i%conversations, i/conversations)
	}
	c.expect(table+file.String(), conversations*each, 0, 0)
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

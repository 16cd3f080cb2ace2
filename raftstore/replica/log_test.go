package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// countedGets counts the calls of Get.
type countedGets struct {
	storage.Reader
	n int
}

func (c *countedGets) Get(key []byte) ([]byte, error) {
	c.n++
	return c.Reader.Get(key)
}

// While a follower's disk hangs, raft asks for the term of the same old entry at each heartbeat. The leader read the
// whole entry each time: with large entries, ten megabytes a second for each range.
func TestHungFollowerCostsNoReadsForTerms(t *testing.T) {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	gets := &countedGets{Reader: e}
	l := &raftLog{id: 2, reader: gets, truncated: &internalpb.TruncatedState{}, shared: &logCache{}}
	write := func(first uint64, terms ...uint64) {
		t.Helper()
		var entries []*raftpb.Entry
		for i, term := range terms {
			entries = append(entries, &raftpb.Entry{Index: new(first + uint64(i)), Term: &term})
		}
		var b storage.Batch
		l.append(&b, entries)
		if err := e.Commit(&b, true); err != nil {
			t.Fatal(err)
		}
		l.uncacheFirst(len(l.cache))
	}
	expect := func(index, term uint64, reads int) {
		t.Helper()
		gets.n = 0
		if got, err := l.Term(index); err != nil || got != term || gets.n != reads {
			t.Errorf("entry %d: term %d after %d reads, %v; want %d after %d", index, got, gets.n, err, term, reads)
		}
	}
	write(1, 5, 6, 6, 6)
	expect(1, 5, 1)
	expect(1, 5, 0)
	expect(2, 6, 1)
	expect(3, 6, 0) // it lies between two entries of one term
	expect(1, 5, 1)
	write(1, 7, 7) // a new leader replaces the entries
	expect(1, 7, 1)
}

package member

import (
	"testing"

	"github.com/vipkv/vipkv/raftstore"
)

func TestJournalIsFullBeforeTheDisk(t *testing.T) {
	for _, tc := range []struct {
		journal, free uint64
		want          float64
	}{{50, 500, 0.05}, {30, 90, 0.03}, {40, 80, 1}, {10, 40, 0.01}} {
		if got := journalShare(tc.journal, raftstore.Space{TotalBytes: 1000, FreeBytes: tc.free, ReserveBytes: 50}); got != tc.want {
			t.Errorf("%+v: %v", tc, got)
		}
	}
}

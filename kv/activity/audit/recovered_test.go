package audit

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/raftstore/engine"
)

// A recovery puts redacted records in the place of lost ones. The node copies the end of its log again, and a gap in
// the middle is reported as such.
func TestRecordsThatARecoveryHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, stream := Dir{engine.MemFS(), "audit"}, &memStream{}
		n := start(t, dir, stream)
		n.mustChange("a", "b", "c")
		want(t, "before", n.verify())
		n.stop()
		stream.bodies = slices.Concat(stream.bodies[:3], make([][]byte, 2*batchMax))
		n = start(t, dir, stream)
		want(t, "with a lost end", n.verify())
		if got := n.list(Filter{Kinds: []string{"admin"}}); len(got) != 3 {
			t.Errorf("listed %v", got)
		}
		n.stop()
		stream.bodies[1] = nil
		want(t, "with a lost middle", start(t, dir, stream).verify(), "removed: is missing")
	})
}

package start

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSoftLimitLiesBelowTheMemory(t *testing.T) {
	for memory, want := range map[uint64]int64{0: math.MaxInt64, 1 << 30: 896 << 20} {
		if got := softMemoryLimit(memory); got != want {
			t.Errorf("%d bytes of memory give a limit of %d", memory, got)
		}
	}
}

func TestCachesDoNotDoubleTheHeap(t *testing.T) {
	for _, c := range []struct {
		liveMiB, scannedMiB uint64
		want                int
	}{{0, 0, 100}, {40, 5, 100}, {192, 10, 25}, {400, 300, 75}, {1000, 200, 20}, {4000, 50, 10}} {
		if got := gcPercent(c.liveMiB<<20, c.scannedMiB<<20, heapHeadroom(48<<20)); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestHeadroomFollowsTheCache(t *testing.T) {
	for cacheMiB, wantMiB := range map[int64]uint64{1: 24, 32: 32, 64: 64, 4096: 256} {
		if got := heapHeadroom(cacheMiB << 20); got != wantMiB<<20 {
			t.Errorf("a cache of %d MiB gives a headroom of %d bytes", cacheMiB, got)
		}
	}
}

func TestSmallCacheKeepsTheHeadroomOfQuietTenants(t *testing.T) {
	p := heapPlan{headroom: heapHeadroom(1 << 20), memory: 16 << 30}
	for guarding, wantMiB := range map[bool]int{false: 24, true: 240} {
		if got := p.percent(100<<20, 10<<20, guarding); got != wantMiB {
			t.Errorf("guarding %v: a heap of 100 MiB may grow by %d MiB", guarding, got)
		}
	}
}

func TestRarerCollectionsStayWithinTheMemory(t *testing.T) {
	for _, c := range []struct {
		liveMiB, memoryMiB uint64
		want               int
	}{{200, 16384, 125}, {200, 1024, 64}, {400, 1024, 28}, {600, 1024, 25}, {200, 0, 25}} {
		if got := guardedGCPercent(25, c.liveMiB<<20, c.memoryMiB<<20); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestRarerCollectionsOutlastAGapAndFollowBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var changes []int64
		followProtection(t.Context().Done(), func() bool {
			ms := time.Since(began).Milliseconds()
			return ms <= 1000 || ms > 1300 && ms <= 3000 || ms > 5000 && ms <= 6000
		}, func() { changes = append(changes, time.Since(began).Milliseconds()) })
		if took := time.Since(began); !slices.Equal(changes, []int64{3500, 5100, 6500}) || took != 126*time.Second {
			t.Errorf("changes after %v ms, and an end after %v", changes, took)
		}
	})
}

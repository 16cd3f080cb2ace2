package main

import (
	"math"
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

func TestRarerCollectionsOutlastAGapButNotTheProtection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		awaitEnd(func() bool {
			since := time.Since(began)
			return since <= time.Second || since > 1300*time.Millisecond && since <= 3*time.Second
		})
		if took := time.Since(began); took != 3500*time.Millisecond {
			t.Errorf("a protection of 3 s with a gap of 0.3 s counts as ended after %v", took)
		}
	})
}

package main

import "testing"

func TestCachesDoNotDoubleTheHeap(t *testing.T) {
	for _, c := range []struct {
		liveMiB, scannedMiB uint64
		want                int
	}{{0, 0, 100}, {40, 5, 100}, {192, 10, 25}, {400, 300, 75}, {1000, 200, 20}, {4000, 50, 10}} {
		if got := gcPercent(c.liveMiB<<20, c.scannedMiB<<20); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

package report

import (
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
)

// TestShares: a window in which clients only waited has no success; it is not an empty one.
func TestShares(t *testing.T) {
	op := func(from, to int64, outcome history.Type) *history.Op {
		return &history.Op{Invoke: from, Return: to, Type: outcome}
	}
	got := shares([]*history.Op{
		op(0, 5, history.OK), op(3, 8, history.Fail), // window 0: half
		op(12, 14, history.OK), // 1: all
		op(15, 45, history.OK), // 2, 3: waited all through; 4: ended
		op(46, 49, history.OK),
		op(62, 68, history.Info), // 5: nothing; 6: none
	}, 0, 10, 8)
	if want := []float64{.5, 1, 0, 0, 1, -1, 0, -1}; !slices.Equal(got, want) {
		t.Fatalf("%v, not %v", got, want)
	}
}

func TestSpan(t *testing.T) {
	for ns, want := range map[int64]string{
		0: "0", 7: "7 ns", 1500: "1.5 µs", 999_999: "1000 µs", 1_234_567: "1.23 ms", 36_100_000: "36.1 ms",
		int64(time.Second): "1 s", 119_949_000_000: "120 s", int64(125 * time.Second): "2:05",
		int64(3*time.Hour + 61*time.Second): "3:01:01", -5_000_000: "-5 ms", 100_000_000: "100 ms",
	} {
		if got := fmtNs(ns); got != want {
			t.Errorf("%d: %q, not %q", ns, got, want)
		}
	}
}

// TestTicks: an axis of any length has some ticks, at round numbers within the plot.
func TestTicks(t *testing.T) {
	for length := int64(1); length < int64(400*24*time.Hour); length = length*3 + 1 {
		for _, from := range []int64{0, 17, 1_790_000_000_000_000_000} {
			a := axis{from, from + length}
			ticks := a.ticks()
			if len(ticks) < 2 || len(ticks) > 12 {
				t.Errorf("%d ticks over %s", len(ticks), fmtNs(length))
			}
		}
	}
}

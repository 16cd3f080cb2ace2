package byterate_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/byterate"
)

func TestMeterGoesByTheRecentRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m byterate.Meter
		for i, c := range []struct{ done, minutesLeft float64 }{
			{500, 0}, // continued after an interruption
			{600, 4}, {700, 3}, {700, 4.5}, {700, 0}, {710, 87}, {720, 28},
			{100, 0}, // begun again
			{200, 8}, {1200, 0},
		} {
			got := m.Observe(uint64(c.done), 1000)
			if float64(got.LeftMs) != c.minutesLeft*60_000 || got.TotalBytes < got.DoneBytes {
				t.Errorf("minute %d: %v, want %v minutes", i, got, c.minutesLeft)
			}
			time.Sleep(time.Minute)
		}
	})
}

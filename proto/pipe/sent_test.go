package pipe

import (
	"math"
	"testing"
	"time"
)

func TestSendTime(t *testing.T) {
	const s = time.Second
	previous := time.Now()
	for name, c := range map[string]struct {
		gapNs                uint64
		ready, arrived, want time.Duration // since previous
	}{
		"no stall":                   {uint64(5 * s), 0, 5 * s, 5 * s},
		"sent early in a stall":      {uint64(s), 15 * s, 15 * s, s},
		"sent late in a stall":       {uint64(14 * s), 15 * s, 15 * s, 14 * s},
		"sent after a stall":         {uint64(20 * s), 15 * s, 20 * s, 20 * s},
		"the client sends no gap":    {0, 15 * s, 15 * s, 15 * s},
		"the client's clock stopped": {1, 1, 60 * s, 60 * s},
		"the gap is absurd":          {math.MaxUint64, 15 * s, 15 * s, 15 * s},
	} {
		got := sendTime(previous, c.gapNs, previous.Add(c.ready), previous.Add(c.arrived))
		if got.Sub(previous) != c.want {
			t.Errorf("%s: got %s, want %s", name, got.Sub(previous), c.want)
		}
	}
	if got := sendTime(time.Time{}, 1, previous, previous); !got.Equal(previous) {
		t.Errorf("the first message: got %s, want its arrival", got)
	}
}

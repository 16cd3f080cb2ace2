package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/chat"
)

const (
	trialsPerWindow = 6 // a trial of a pool is this many times shorter than -window
	// leadInPerConnection lengthens the lead-in of a new pool, whose connections have to plan their statements.
	leadInPerConnection = 15 * time.Millisecond
)

// poolSizes returns the sizes that are tried. More connections than callers would stay unused.
func poolSizes(callers int) (sizes []int) {
	largest := min(callers, chat.PostgresConnectionsMax)
	for size := 4; size < largest; size *= 2 {
		sizes = append(sizes, size)
	}
	return append(sizes, largest)
}

// fastest returns the size with the highest rate. One short trial is noisy, so the better half is tried again until one is left.
func fastest(sizes []int, trial func(size int) (rate float64, _ error)) (int, error) {
	for sums := map[int]float64{}; len(sizes) > 1; sizes = sizes[:(len(sizes)+1)/2] {
		for _, size := range sizes {
			r, err := trial(size)
			if err != nil {
				return 0, err
			}
			sums[size] += r
		}
		slices.SortStableFunc(sizes, func(a, b int) int { return cmp.Compare(sums[b], sums[a]) })
	}
	return sizes[0], nil
}

// choosePool finds the best size of PostgreSQL's pool for a point of the curve.
func (b *chatBench) choosePool(ctx context.Context, s *chatServers, c chatCell) (err error) {
	if _, pooled := s.store.(*chat.Postgres); !pooled || c.kind != curveCell {
		return nil
	}
	s.pools[c.callers], err = fastest(poolSizes(c.callers), func(size int) (float64, error) {
		w := b.windowOf(s, c, max(b.window/trialsPerWindow, windowMin))
		w.pool = size
		f, err := s.measure(ctx, w)
		if err == nil {
			fmt.Printf("%s: %s: %d connections: %s ops/s, p99 %s ms\n", c.name, s.title, size, threeDigits(f[rate]), threeDigits(f[p99]))
		}
		return f[rate], err
	})
	return err
}

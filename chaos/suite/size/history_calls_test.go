package size_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
)

const slowCallers = 32

type namedCall struct {
	name string
	do   call
}

// inTurn returns a function that turns calls into operations. Together, these use all rooms before they use one again.
func (c *chat) inTurn() func(call) measure.Op {
	order, next := c.shuffled(0), new(atomic.Int64)
	return func(do call) measure.Op {
		return func(ctx context.Context, _ measure.Call) error { return do(ctx, order[int(next.Add(1))%len(order)]) }
	}
}

// cold counts the reads of one caller. Half of the calls come first, to open the tables and fill the block cache.
func (h *history) cold() {
	turn, calls := h.large.inTurn(), h.large.rooms/100
	for _, c := range []namedCall{{"page of 20", h.large.page}, {"send", h.large.send}, {"inbox of 10, with previews", h.large.inbox}} {
		run := func() {
			for range calls {
				must(h.t, turn(c.do)(h.t.Context(), measure.Call{}))
			}
		}
		run()
		w, n := h.during(run), float64(calls)
		h.reportf("cold "+c.name+": kB read", "%.0f", w.bytes/n/1000)
		h.reportf("cold "+c.name+": reads of the disk", "%.1f", w.reads/n)
		h.reportf("cold "+c.name+": rows read", "%.0f", w.rows/n)
	}
}

// slowDown opens the tables, and then delays their reads.
func (h *history) slowDown() (turn func(call) measure.Op) {
	turn = h.large.inTurn()
	for range h.large.rooms / 100 {
		must(h.t, turn(h.large.page)(h.t.Context(), measure.Call{}))
	}
	h.disk.Delay.Store(int64(*delay))
	return turn
}

func (h *history) slow() {
	turn := h.slowDown()
	for _, c := range []namedCall{{"pages", h.large.page}, {"sends", h.large.send}} {
		var w work
		calls := measure.Load{Callers: slowCallers, WarmUp: time.Second}.During(h.t.Context(), turn(c.do), func() {
			w = h.during(func() { time.Sleep(*window) })
		})
		must(h.t, calls.Err)
		h.reportf(fmt.Sprintf("%s a second with %d callers and %v a read", c.name, slowCallers, *delay), "%.0f", calls.Rate())
		h.reportf("reads in flight during those "+c.name, "%.1f", w.readSeconds/w.seconds)
	}
}

// neighbour measures a tenant whose data is cached: before, beside and after the cold sends of another.
func (h *history) neighbour() {
	ctx, cold, warm := h.t.Context(), h.slowDown(), h.cached.inTurn()
	var alone, beside struct{ pages, sends measure.Tally }
	probe := func(pages, sends *measure.Tally, d time.Duration) {
		load := measure.Load{Callers: 1, Pause: 2 * time.Millisecond, WarmUp: time.Second / 2}
		pages.Add(load.During(ctx, warm(h.cached.page), func() { sends.Add(load.Run(ctx, d, warm(h.cached.send))) }))
		must(h.t, pages.Err)
		must(h.t, sends.Err)
	}
	probe(&alone.pages, &alone.sends, *window/4)
	loud := measure.Load{Callers: slowCallers}.During(ctx, cold(h.large.send), func() { probe(&beside.pages, &beside.sends, *window) })
	must(h.t, loud.Err)
	probe(&alone.pages, &alone.sends, *window/4)
	h.reportf("p99 of a cached tenant's pages alone, ms", "%.1f", alone.pages.Millis(0.99))
	h.reportf("p99 of its pages beside cold sends, ms", "%.1f", beside.pages.Millis(0.99))
	h.reportf("p99 of its sends alone, ms", "%.1f", alone.sends.Millis(0.99))
	h.reportf("p99 of its sends beside cold sends, ms", "%.1f", beside.sends.Millis(0.99))
	h.reportf("cold sends a second meanwhile", "%.0f", loud.Rate())
}

package watch

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// dividedWatcher returns a watcher whose parts are live, each in a loop of its own that does not run.
func dividedWatcher(parts int) *watcher {
	w := &watcher{feed: &feed{}, sub: &Subscription{budget: unmetered{}, catchingUp: true}}
	w.parts = []*part{{w: w}}
	w.feed.watchers.add(w)
	for i := 1; i < parts; i++ {
		w.parts[i-1].divide(fmt.Sprintf("%04d", i))
	}
	for _, p := range w.parts {
		l := &loop{feed: w.feed, bounds: p.span}
		w.feed.loops = append(w.feed.loops, l)
		l.add(p)
	}
	return w
}

func (p *part) push(to int) {
	p.loop.publish(page{changes: []*vipkvpb.Change{{Key: []byte(p.lo), Version: uint64(to)}}, next: cursor{from: proto.Timestamp(to)}})
}

// A part whose page finds no room goes back to where it was before that page.
func TestPositionIsTheLeastOfAllParts(t *testing.T) {
	for seed := range uint64(100) {
		w, r := dividedWatcher(5), rand.New(rand.NewPCG(seed, 0))
		for to := 1; to < 100; to++ {
			if w.sub.outboxBytes = 0; r.IntN(30) == 0 {
				w.sub.outboxBytes = outboxBytesMax
			}
			if p := w.parts[r.IntN(5)]; p.loop != nil {
				p.push(to)
			}
			want := proto.Timestamp(to)
			for _, p := range w.parts {
				want = min(want, p.position().from)
			}
			if got := w.position().from; got != want {
				t.Fatalf("seed %d: the position after %d pushes is %d, want %d", seed, to, got, want)
			}
		}
	}
}

func BenchmarkPushToOneOfManyRanges(b *testing.B) {
	for _, ranges := range []int{10, 1000} {
		b.Run(fmt.Sprint(ranges), func(b *testing.B) {
			w := dividedWatcher(ranges)
			for to := 1; b.Loop(); to++ {
				w.parts[to%ranges].push(to)
				w.sub.takeLocked()
			}
		})
	}
}

package watch

import (
	"container/heap"

	"github.com/vipkv/vipkv/proto"
)

// partHeap finds the least position of a watcher's parts without visiting them all. It orders them by part.atLeast. A part
// that advances need not tell the heap, but one that goes back must call update.
type partHeap []*part

// least returns the exact minimum. Each of its steps is paid for by an advance of one part.
func (h *partHeap) least() proto.Timestamp {
	for {
		p := (*h)[0]
		if p.atLeast == p.position().from {
			return p.atLeast
		}
		h.update(p)
	}
}

func (h *partHeap) update(p *part) {
	if len(*h) > 0 {
		p.atLeast = p.position().from
		heap.Fix(h, p.heapSlot)
	}
}

// addRest adds the part that p.divide has made.
func (h *partHeap) addRest(p, rest *part) {
	if len(*h) == 0 {
		heap.Push(h, p)
	}
	heap.Push(h, rest)
}

func (h partHeap) Len() int           { return len(h) }
func (h partHeap) Less(i, j int) bool { return h[i].atLeast < h[j].atLeast }

func (h partHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapSlot, h[j].heapSlot = i, j
}

func (h *partHeap) Push(p any) {
	p.(*part).heapSlot, *h = len(*h), append(*h, p.(*part))
}

// Pop completes heap.Interface. A part stays for as long as its watcher.
func (h *partHeap) Pop() any { return nil }

package workload

import (
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	forkWrites = 4 // one in so many operations writes the next key
	forkOld    = 8 // one in so many reads is of an earlier group
)

// fork: each key is written once, and each read covers all keys of a group at one timestamp. All reads must agree on
// the order of the writes (no long fork). A read that sees a write must also see every write that was acknowledged
// before it began (no causal reverse). The keys of a group are far apart, so that other keys and range borders lie
// between them.
type fork struct {
	*base
	group   int
	written int // keys of the group for which a write was drawn
}

func newFork(o Options) Workload { return &fork{base: newBase("fork", o, 5)} }

// forkPlaces returns the prefixes that spread the keys of a group over the key space.
func forkPlaces() []string { return []string{"a", "cz", "m", "r", "z"} }

func (w *fork) keysOf(group int) (keys []string) {
	for _, p := range forkPlaces() {
		keys = append(keys, fmt.Sprintf("%s%s/%s/%d", w.Prefix, p, w.name, group))
	}
	return keys
}

// Draw implements Workload.
func (w *fork) Draw(r *rand.Rand, place int) history.Op {
	if r.IntN(forkWrites) > 0 {
		group := w.group
		if r.IntN(forkOld) == 0 {
			group = r.IntN(w.group + 1)
		}
		return w.readTxn(w.keysOf(group))
	}
	if w.written == len(forkPlaces()) {
		w.group, w.written = w.group+1, 0
	}
	// The order rotates, so that the last key is not always the last one written.
	n := (w.written + w.group) % len(forkPlaces())
	w.written++
	return w.write(history.Write, w.keysOf(w.group)[n], place)
}

// Final implements Workload.
func (w *fork) Final() (ops []history.Op) {
	for g := range w.group + 1 {
		ops = append(ops, w.readTxn(w.keysOf(g)))
	}
	return ops
}

package workload

import (
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	forkWriteOneIn = 4 // one operation in this many writes the next key
	forkOldOneIn   = 8 // one read in this many picks a random group instead of the current one
)

// fork is a workload that writes the keys of a group one by one, each key once, and then starts a new group. Each read
// covers all keys of a group at one timestamp. All reads must agree on the order of the writes (no long fork). A read
// that sees a write must also see every write that was acknowledged before that write began (no causal reverse). The
// keys of a group are far apart, so that other keys and range boundaries lie between them.
type fork struct {
	*base
	group   int // number of the group that is being written
	written int // number of writes drawn for this group so far
}

func newFork(o Options) Workload { return &fork{base: newBase("fork", o, 5)} }

// forkPrefixes returns the prefixes that spread the keys of a group over the key space.
func forkPrefixes() []string { return []string{"a", "cz", "m", "r", "z"} }

func (w *fork) keysOf(group int) (keys []string) {
	for _, p := range forkPrefixes() {
		keys = append(keys, fmt.Sprintf("%s%s/%s/%d", w.Prefix, p, w.name, group))
	}
	return keys
}

// Draw implements Workload.
func (w *fork) Draw(r *rand.Rand, slot int) history.Op {
	if r.IntN(forkWriteOneIn) > 0 {
		group := w.group
		if r.IntN(forkOldOneIn) == 0 {
			group = r.IntN(w.group + 1)
		}
		return w.readTxn(w.keysOf(group))
	}
	if w.written == len(forkPrefixes()) {
		w.group, w.written = w.group+1, 0
	}
	// Each group starts at a different key, so that the keys are not always written in ascending order.
	n := (w.written + w.group) % len(forkPrefixes())
	w.written++
	return w.write(history.Write, w.keysOf(w.group)[n], slot)
}

// Final implements Workload.
func (w *fork) Final() (ops []history.Op) {
	for g := range w.group + 1 {
		ops = append(ops, w.readTxn(w.keysOf(g)))
	}
	return ops
}

package workload

import (
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// groupSize is the number of clients that share a key. One of them mostly reads (see mustRead). With more clients,
// counters would have too many conflicts, and the check of a register would be slow.
const groupSize = 3

// inGroups divides the clients into groups of the given size, and gives each group one rotating key. The key's name is
// b.prefix, then name, then the group's number. For read, see newKey. draw generates a client's next operation, and
// receives the key of the client's group.
func (b *base) inGroups(size int, name string, read history.Kind,
	draw func(r *rand.Rand, slot int, k *rotating) history.Op) Workload {
	for i := range (b.Clients() + size - 1) / size {
		b.newKey(b.Tenant, fmt.Sprint(b.prefix, name, i), read)
	}
	b.draw = func(r *rand.Rand, slot int) history.Op { return draw(r, slot, b.keys[slot/size]) }
	return b
}

// newRegister makes a workload in which groups of clients read, write and compare-and-set one key at a time.
func newRegister(o Options) Workload {
	w := newBase("register", o, 4*groupSize)
	draw := func(r *rand.Rand, slot int, k *rotating) history.Op {
		kind := []history.Kind{history.Read, history.Read, history.Write, history.CAS}[r.IntN(4)]
		if kind == history.Read || mustRead(r, slot, groupSize) {
			return w.op(history.Read, k.keyForRead())
		}
		return w.write(kind, k.keyForWrite(), slot)
	}
	return w.inGroups(groupSize, "r", history.Read, draw)
}

// newMonotonic makes a workload in which one client of each group writes increasing values, and the others read them.
func newMonotonic(o Options) Workload {
	const size = 4
	w := newBase("monotonic", o, size)
	return w.inGroups(size, "r", history.Read, func(_ *rand.Rand, slot int, k *rotating) history.Op {
		if slot%size > 0 {
			return w.op(history.Read, k.keyForRead())
		}
		op := w.write(history.Write, k.keyForWrite(), slot)
		op.Arg = fmt.Sprintf("%s%09d", w.prefix, w.valueCount)
		return op
	})
}

// newCounter makes a workload that increments counters. An increment succeeds only if the counter is unchanged since it
// was read.
func newCounter(o Options) Workload {
	const readOneIn, addendMax = 5, 9
	w := newBase("counter", o, 2*groupSize)
	draw := func(r *rand.Rand, slot int, k *rotating) history.Op {
		if r.IntN(readOneIn) == 0 || mustRead(r, slot, groupSize) {
			return w.op(history.Count, k.pick(r))
		}
		op := w.op(history.Incr, k.keyForWrite())
		op.Arg = strconv.Itoa(1 + r.IntN(addendMax))
		return op
	}
	return w.inGroups(groupSize, "", history.Count, draw)
}

// newSet makes a workload that adds elements, each under a key of its own, and reads all of them at one timestamp.
func newSet(o Options) Workload {
	const readOneIn = 15
	w := newBase("set", o, groupSize)
	draw := func(r *rand.Rand, slot int, k *rotating) history.Op {
		if r.IntN(readOneIn) == 0 || mustRead(r, slot, w.Clients()) {
			return w.op(history.Set, k.pick(r))
		}
		return w.write(history.Add, k.keyForWrite(), slot)
	}
	return w.inGroups(w.Clients(), "", history.Set, draw)
}

// newStreams makes a workload that appends records under unique ids, retries while the outcome is unknown, and reads
// whole streams. Record numbers must have no gaps, and each id must occur once.
func newStreams(o Options) Workload {
	const readOneIn = 20
	w := newBase("streams", o, 3*groupSize)
	draw := func(r *rand.Rand, slot int, k *rotating) history.Op {
		if r.IntN(readOneIn) == 0 || mustRead(r, slot, groupSize) {
			return w.op(history.Stream, k.pick(r))
		}
		return drawSendMode(r, w.write(history.Append, k.keyForWrite(), slot))
	}
	return w.inGroups(groupSize, "", history.Stream, draw)
}

// drawSendMode draws how an append is sent: a third of the appends go in transactions, a sixth in batches, and the
// others alone.
func drawSendMode(r *rand.Rand, op history.Op) history.Op {
	// The last three elements are empty, which selects a plain Append (see appendOnce).
	op.With = [6]history.Part{history.PartRead, history.PartWrite, history.PartAppend}[r.IntN(6)]
	return op
}

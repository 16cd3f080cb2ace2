package workload

import (
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	streamGroup = 3 // clients of one stream, including one reader
	streamOps   = 1000
	streamReads = 20 // one in so many operations reads the whole stream
)

// streams: clients append records under unique ids, retry while the outcome is unknown, and read whole streams.
// Record numbers must have no gaps, and each id must occur once. A third of the appends are transactions,
// and a sixth are in batches.
type streams struct{ groups }

func newStreams(o Options) Workload {
	key := rotating{opsMax: o.keyOps(streamOps), infosMax: noLimit}
	b := newBase("streams", o, 3*streamGroup)
	return &streams{newGroups(b, streamGroup, history.Stream, key)}
}

// Draw implements Workload.
func (w *streams) Draw(r *rand.Rand, place int) history.Op {
	s := w.of(place)
	if r.IntN(streamReads) == 0 || onlyReads(r, place, streamGroup) {
		return w.op(history.Stream, s.pick(r))
	}
	op := w.op(history.Append, s.keyForWrite())
	op.Arg, op.With = w.value(place), drawWith(r)
	return op
}

// drawWith draws the field With of an append.
func drawWith(r *rand.Rand) history.Part {
	return [6]history.Part{history.PartRead, history.PartWrite, history.PartAppend}[r.IntN(6)]
}

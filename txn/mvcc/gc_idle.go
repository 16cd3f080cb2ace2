package mvcc

import (
	"cmp"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Walked is what a leader remembers of a range's last complete walk, so that the next one reads nothing of a range that has
// not changed. The recorded progress is not enough for that: the engine cannot skip the rows in its memtables.
type Walked struct {
	applied uint64           // the range's applied index at the first step, plus the walk's own commands
	newest  proto.Timestamp  // the range had no newer version at that index; 0: not known yet
	clean   safepoint.Points // each part has no garbage up to here; 0 if the walk has left work in it
}

// After tells the walk of the range's previous one, which must have ended before the timestamp now was taken.
func (w *Walk) After(previous Walked, now proto.Timestamp) *Walk {
	previous.newest = cmp.Or(previous.newest, now)
	w.previous = previous
	return w
}

// Walked returns the argument of After for the range's next walk. This one must be done.
func (w *Walk) Walked() Walked { return w.walked }

// recall is called in the first step. It forgets the previous walk if the range has applied another's entry since.
func (w *Walk) recall(state *internalpb.RangeState) {
	if w.previous.applied != state.AppliedIndex {
		w.previous = Walked{}
	}
	w.walked = Walked{applied: state.AppliedIndex, newest: w.previous.newest, clean: safepoint.Uniform(0)}
}

// seenBefore reports whether the previous walk has handled all versions of a span that lie at or below the safe point.
func (w *Walk) seenBefore(start, end []byte) bool {
	clean := w.previous.clean.In(start, end).Min()
	return clean != 0 && clean >= min(w.safe, w.previous.newest) && !w.expired
}

// leave notes the progress in the current part, and ends it.
func (w *Walk) leave() {
	part := &w.parts[w.part]
	w.inPart, part.Collected, part.Expiring = false, w.cleanUpTo, w.expiring
	w.mustRecord = w.mustRecord || w.versionsSeen >= progressVersionsMin && w.cleanUpTo > w.since
	if w.cleanUpTo < w.safe {
		return
	}
	if w.walked.clean = w.walked.clean.Append(part.First, w.safe); part.Last+1 != 0 {
		w.walked.clean = w.walked.clean.Append(part.Last+1, 0)
	}
}

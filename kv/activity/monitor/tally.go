package monitor

import (
	"encoding/binary"
	"errors"

	"github.com/vipkv/vipkv/kv/activity/histogram"
)

// tally counts calls, and has a histogram of their latency. Calls that wait by design are not in the histogram.
type tally struct {
	calls, errors, throttled uint64
	histogram.Histogram
}

func (t *tally) add(o *tally) {
	t.calls += o.calls
	t.errors += o.errors
	t.throttled += o.throttled
	t.Merge(&o.Histogram)
}

// reset empties the tally and keeps its memory.
func (t *tally) reset() { *t = tally{Histogram: histogram.Histogram{Buckets: t.Buckets[:0]}} }

// tallies is a set of tallies.
type tallies[K comparable] map[K]*tally

// of returns the tally of k, which it makes if there is none.
func (m tallies[K]) of(k K) *tally {
	t := m[k]
	if t == nil {
		t = &tally{}
		m[k] = t
	}
	return t
}

// appendTally encodes a tally as varints: id, calls, errors, throttled, sum, number of buckets, and the index and
// count of each bucket.
func appendTally(out []byte, id uint32, t *tally) []byte {
	for _, n := range [...]uint64{uint64(id), t.calls, t.errors, t.throttled, t.SumNs, uint64(len(t.Buckets))} {
		out = binary.AppendUvarint(out, n)
	}
	for _, b := range t.Buckets {
		out = binary.AppendUvarint(append(out, b.Index), b.Count)
	}
	return out
}

var errMalformed = errors.New("its figures are malformed")

// eachTally decodes a sequence of tallies. f must not keep its argument.
func eachTally(in []byte, f func(id uint32, t *tally)) error {
	ok := true
	next := func() uint64 {
		n, size := binary.Uvarint(in)
		ok, in = ok && size > 0, in[max(size, 0):]
		return n
	}
	var t tally
	for len(in) > 0 {
		id := next()
		t = tally{calls: next(), errors: next(), throttled: next(), Histogram: histogram.Histogram{SumNs: next(), Buckets: t.Buckets[:0]}}
		for n := next(); n > 0 && ok; n-- {
			index, count := next(), next()
			ok = ok && index < histogram.BucketCount && count > 0
			t.Buckets = append(t.Buckets, histogram.Bucket{Index: uint8(index), Count: count})
		}
		if !ok {
			return errMalformed
		}
		f(uint32(id), &t)
	}
	return nil
}

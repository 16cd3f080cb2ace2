package monitor

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// bucketCount buckets reach from 1 µs to 134 s, with four for each doubling. Nodes send bucket numbers to each other,
// so the bounds never change.
const bucketCount = 104

// bucketOf returns the bucket of a duration.
func bucketOf(d time.Duration) uint8 {
	us := uint64(max(d, 0) / time.Microsecond)
	if us < 4 {
		return uint8(us)
	}
	shift := bits.Len64(us) - 3
	return uint8(min(4*shift+int(us>>shift), bucketCount-1))
}

// bucketStartMs returns the lower bound of a bucket, which is the upper bound of the previous one.
func bucketStartMs(b uint8) float64 {
	if b < 4 {
		return float64(b) / 1000
	}
	return float64(uint64(4+b%4)<<(b/4-1)) / 1000
}

type bucket struct {
	index uint8
	count uint64
}

// tally counts calls, and has a histogram of their latency. Calls that wait by design are not in the histogram.
type tally struct {
	calls, errors, throttled uint64
	sumNs                    uint64   // of the calls in the histogram
	buckets                  []bucket // those that are not empty, by index
}

// observe adds n calls of the duration d to the histogram.
func (t *tally) observe(d time.Duration, n uint64) {
	t.sumNs += uint64(d) * n
	t.addBucket(bucketOf(d), n)
}

func (t *tally) addBucket(index uint8, n uint64) {
	i := 0
	for i < len(t.buckets) && t.buckets[i].index < index {
		i++
	}
	if i == len(t.buckets) || t.buckets[i].index != index {
		t.buckets = slices.Insert(t.buckets, i, bucket{index: index})
	}
	t.buckets[i].count += n
}

func (t *tally) add(o *tally) {
	t.calls += o.calls
	t.errors += o.errors
	t.throttled += o.throttled
	t.sumNs += o.sumNs
	for _, b := range o.buckets {
		t.addBucket(b.index, b.count)
	}
}

// reset empties the tally and keeps its memory.
func (t *tally) reset() { *t = tally{buckets: t.buckets[:0]} }

// count returns the number of calls in the histogram.
func (t *tally) count() (n uint64) {
	for _, b := range t.buckets {
		n += b.count
	}
	return n
}

// quantileMs interpolates the quantile q within its bucket. It returns NaN for an empty histogram.
func (t *tally) quantileMs(q float64) float64 {
	rank := q * float64(t.count())
	for _, b := range t.buckets {
		if rank <= float64(b.count) {
			low := bucketStartMs(b.index)
			return low + (bucketStartMs(b.index+1)-low)*rank/float64(b.count)
		}
		rank -= float64(b.count)
	}
	return math.NaN()
}

func (t *tally) summary(withBuckets bool) *vipkvpb.LatencySummary {
	n := t.count()
	if n == 0 {
		return &vipkvpb.LatencySummary{}
	}
	s := &vipkvpb.LatencySummary{Count: n, MeanMs: float64(t.sumNs) / float64(n) / 1e6, P50Ms: t.quantileMs(0.5),
		P90Ms: t.quantileMs(0.9), P99Ms: t.quantileMs(0.99), P999Ms: t.quantileMs(0.999)}
	if withBuckets {
		for _, b := range t.buckets {
			s.Buckets = append(s.Buckets, &vipkvpb.LatencyBucket{BelowMs: bucketStartMs(b.index + 1), Count: b.count})
		}
	}
	return s
}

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
	for _, n := range [...]uint64{uint64(id), t.calls, t.errors, t.throttled, t.sumNs, uint64(len(t.buckets))} {
		out = binary.AppendUvarint(out, n)
	}
	for _, b := range t.buckets {
		out = binary.AppendUvarint(append(out, b.index), b.count)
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
		t = tally{calls: next(), errors: next(), throttled: next(), sumNs: next(), buckets: t.buckets[:0]}
		for n := next(); n > 0 && ok; n-- {
			index, count := next(), next()
			ok = ok && index < bucketCount && count > 0
			t.buckets = append(t.buckets, bucket{uint8(index), count})
		}
		if !ok {
			return errMalformed
		}
		f(uint32(id), &t)
	}
	return nil
}

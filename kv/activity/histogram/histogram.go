// Package histogram counts latencies in fixed buckets, so that the counts of different nodes and times can be added up.
package histogram

import (
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// BucketCount buckets reach from 1 µs to 134 s, with four for each doubling. Nodes store and exchange bucket numbers,
// so the bounds never change.
const BucketCount = 104

// bucketOf returns the bucket of a duration.
func bucketOf(d time.Duration) uint8 {
	us := uint64(max(d, 0) / time.Microsecond)
	if us < 4 {
		return uint8(us)
	}
	shift := bits.Len64(us) - 3
	return uint8(min(4*shift+int(us>>shift), BucketCount-1))
}

// bucketStartMs returns the lower bound of a bucket, which is the upper bound of the previous one.
func bucketStartMs(b uint8) float64 {
	if b < 4 {
		return float64(b) / 1000
	}
	return float64(uint64(4+b%4)<<(b/4-1)) / 1000
}

// Bucket counts the durations between two bounds.
type Bucket struct {
	Index uint8
	Count uint64
}

// Histogram counts durations. The zero value is empty.
type Histogram struct {
	SumNs   uint64
	Buckets []Bucket // those that are not empty, by index
}

// Observe adds n calls of the duration d to the histogram.
func (h *Histogram) Observe(d time.Duration, n uint64) {
	h.SumNs += uint64(d) * n
	h.AddBucket(bucketOf(d), n)
}

// AddBucket adds n calls to a bucket, but nothing to SumNs.
func (h *Histogram) AddBucket(index uint8, n uint64) {
	i := 0
	for i < len(h.Buckets) && h.Buckets[i].Index < index {
		i++
	}
	if i == len(h.Buckets) || h.Buckets[i].Index != index {
		h.Buckets = slices.Insert(h.Buckets, i, Bucket{Index: index})
	}
	h.Buckets[i].Count += n
}

// Merge adds the durations of o.
func (h *Histogram) Merge(o *Histogram) {
	h.SumNs += o.SumNs
	for _, b := range o.Buckets {
		h.AddBucket(b.Index, b.Count)
	}
}

// Count returns the number of calls in the histogram.
func (h *Histogram) Count() (n uint64) {
	for _, b := range h.Buckets {
		n += b.Count
	}
	return n
}

// QuantileMs interpolates the quantile q within its bucket. It returns NaN for an empty histogram.
func (h *Histogram) QuantileMs(q float64) float64 {
	rank := q * float64(h.Count())
	for _, b := range h.Buckets {
		if rank <= float64(b.Count) {
			low := bucketStartMs(b.Index)
			return low + (bucketStartMs(b.Index+1)-low)*rank/float64(b.Count)
		}
		rank -= float64(b.Count)
	}
	return math.NaN()
}

// Summary returns the mean and the usual percentiles.
func (h *Histogram) Summary(withBuckets bool) *vipkvpb.LatencySummary {
	n := h.Count()
	if n == 0 {
		return &vipkvpb.LatencySummary{}
	}
	s := &vipkvpb.LatencySummary{Count: n, MeanMs: float64(h.SumNs) / float64(n) / 1e6, P50Ms: h.QuantileMs(0.5),
		P90Ms: h.QuantileMs(0.9), P99Ms: h.QuantileMs(0.99), P999Ms: h.QuantileMs(0.999)}
	if withBuckets {
		for _, b := range h.Buckets {
			s.Buckets = append(s.Buckets, &vipkvpb.LatencyBucket{BelowMs: bucketStartMs(b.Index + 1), Count: b.Count})
		}
	}
	return s
}

// Metric returns a copy for Prometheus. Its bounds double from 16 µs to 8 s.
func (h *Histogram) Metric(desc *prometheus.Desc, labels ...string) prometheus.Metric {
	below := map[float64]uint64{}
	for bound := uint8(12); bound <= 88; bound += 4 {
		var n uint64
		for _, b := range h.Buckets {
			if b.Index < bound {
				n += b.Count
			}
		}
		below[float64(uint64(2)<<(bound/4))/1e6] = n
	}
	return prometheus.MustNewConstHistogram(desc, h.Count(), float64(h.SumNs)/1e9, below, labels...)
}

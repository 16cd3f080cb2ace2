package soak

import (
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
)

// Series holds the samples of one process, from its start to its end.
type Series struct {
	Node    int
	PID     int
	Samples []Sample
}

// Span returns the time between the first and the last sample.
func (s *Series) Span() time.Duration {
	if len(s.Samples) == 0 {
		return 0
	}
	return s.Samples[len(s.Samples)-1].At.Sub(s.Samples[0].At)
}

// Bound limits the growth of one measurement after the warm-up. The limit is Relative times the measurement's median,
// plus Slack. Slack allows for large, bounded buffers that fill slowly, such as memtables.
type Bound struct {
	Name     string
	Of       func(Sample) float64 // selects the measurement from a sample
	Relative float64
	Slack    float64
}

// Bounds returns the bounds of all measurements. They allow for the memtables, for a heap that doubles between
// two garbage collections, and for the 256 idle goroutines that a node's RPC server (package pipe) keeps after a burst
// of calls.
func Bounds() []Bound {
	const mib = 1 << 20
	return []Bound{
		{"resident bytes", func(s Sample) float64 { return s.Resident }, 0.2, 160 * mib},
		{"heap bytes", func(s Sample) float64 { return s.Heap }, 0.2, 160 * mib},
		{"goroutines", func(s Sample) float64 { return s.Goroutines }, 0.1, 256 + 20},
		{"open files", func(s Sample) float64 { return s.Files }, 0.1, 40},
	}
}

// pointsMax bounds the number of points from which Growth computes slopes. If there are more samples, neighbouring
// samples are combined into one point.
const pointsMax = 400

// Growth returns how much a measurement grew after the warm-up, and the measurement's median in that period. The first
// third of the samples counts as the warm-up. The growth is a slope multiplied by the length of the period. The slope
// is the median of the slopes between all pairs of samples (Theil-Sen estimator), so a single burst or garbage
// collection hardly affects the result.
func (s *Series) Growth(of func(Sample) float64) (growth, median float64) {
	afterWarmUp := s.Samples[len(s.Samples)/3:]
	if len(afterWarmUp) < 2 {
		return 0, 0
	}
	at, values := points(afterWarmUp, of)
	var slopes []float64
	for i := range values {
		for j := i + 1; j < len(values); j++ {
			if d := at[j] - at[i]; d > 0 {
				slopes = append(slopes, (values[j]-values[i])/d)
			}
		}
	}
	if len(slopes) == 0 {
		return 0, measure.Quantile(values, 0.5)
	}
	return measure.Quantile(slopes, 0.5) * (at[len(at)-1] - at[0]), measure.Quantile(values, 0.5)
}

// points reduces samples to at most pointsMax points, and returns their times in seconds and their values. Each value
// is the median of a group of neighbouring samples.
func points(samples []Sample, of func(Sample) float64) (at, values []float64) {
	groupSize := (len(samples) + pointsMax - 1) / pointsMax
	for g := range slices.Chunk(samples, groupSize) {
		v := make([]float64, len(g))
		for i := range g {
			v[i] = of(g[i])
		}
		at = append(at, g[len(g)/2].At.Sub(samples[0].At).Seconds())
		values = append(values, measure.Quantile(v, 0.5))
	}
	return at, values
}

// Judge describes each measurement that grew beyond its bound.
func (s *Series) Judge(bounds []Bound) (grew []string) {
	for _, b := range bounds {
		growth, median := s.Growth(b.Of)
		if limit := b.Relative*median + b.Slack; growth > limit {
			grew = append(grew, fmt.Sprintf(
				"node %d, process %d: %s grew by %.0f in the last %v; the limit is %.0f, the median %.0f",
				s.Node, s.PID, b.Name, growth, (s.Span()*2/3).Round(time.Second), limit, median))
		}
	}
	return grew
}

package fair

import (
	"runtime/metrics"
	"time"
)

// RunQueue returns a function for Config.RunQueueDelay that asks Go's runtime. The function is not safe for concurrent use.
// It measures the real process, so it is of no use in virtual time.
func RunQueue() func() time.Duration {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	var sumBefore, countBefore float64
	return func() time.Duration {
		metrics.Read(sample)
		h := sample[0].Value.Float64Histogram()
		var sum, count float64
		for i, n := range h.Counts {
			sum, count = sum+float64(n)*max(0, h.Buckets[i]), count+float64(n) // the lower bound of the first is -Inf
		}
		mean := (sum - sumBefore) / max(1, count-countBefore)
		sumBefore, countBefore = sum, count
		return time.Duration(mean * float64(time.Second))
	}
}

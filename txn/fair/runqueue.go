package fair

import (
	"runtime/metrics"
	"sync"
	"time"
)

// RunQueue returns a function for Config.RunQueueDelay that asks Go's runtime. It measures the real process, so it is of no use
// in virtual time. A short span has too few samples, so calls in quick succession get the same result.
func RunQueue() func() time.Duration {
	var mu sync.Mutex
	var at time.Time
	var mean, sumBefore, countBefore float64
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(at) >= tickInterval/2 {
			metrics.Read(sample)
			h := sample[0].Value.Float64Histogram()
			var sum, count float64
			for i, n := range h.Counts {
				sum, count = sum+float64(n)*max(0, h.Buckets[i]), count+float64(n) // the lower bound of the first is -Inf
			}
			at, mean, sumBefore, countBefore = time.Now(), (sum-sumBefore)/max(1, count-countBefore), sum, count
		}
		return duration(mean)
	}
}

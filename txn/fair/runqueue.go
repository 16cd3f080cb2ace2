package fair

import (
	"runtime/metrics"
	"sync"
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

// runQueue shares the results of Config.RunQueueDelay between its readers.
type runQueue struct {
	measure func() time.Duration // may be nil

	mu       sync.Mutex
	at, last time.Duration
}

// delay returns the mean wait for a processor in about the last tick.
func (q *runQueue) delay(now time.Duration) time.Duration {
	if q.measure == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if now-q.at >= tickInterval/2 {
		q.at, q.last = now, q.measure()
	}
	return q.last
}

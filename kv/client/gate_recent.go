package client

import "time"

// recentHalfLife is the time after which the counts of recentCalls are halved.
const recentHalfLife = 5 * time.Second

// recentCalls counts the calls at a gate whose window is short. Among many credentials, even a loud one seldom has two calls
// waiting, so only its past tells it from a quiet one. The zero value is empty.
type recentCalls struct {
	calls    map[partyKey]int
	total    int
	halvedAt time.Time
}

// add counts a call. It reports whether its credential has had at most half as many as the average one.
func (r *recentCalls) add(key partyKey, now time.Time) (quiet bool) {
	if halvings := now.Sub(r.halvedAt) / recentHalfLife; halvings > 0 || r.calls == nil {
		old := r.calls
		*r = recentCalls{calls: map[partyKey]int{}, halvedAt: now}
		for key, n := range old {
			if n >>= halvings; n > 0 {
				r.calls[key], r.total = n, r.total+n
			}
		}
	}
	n := r.calls[key]
	quiet = 2*n*len(r.calls) <= r.total
	if n > 0 || len(r.calls) < rememberedMax {
		r.calls[key], r.total = n+1, r.total+1
	}
	return quiet
}

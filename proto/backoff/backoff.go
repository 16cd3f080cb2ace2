// Package backoff computes the pauses of retry loops. Callers that fail together would also retry together, so each pause has a random part.
//
// The SDKs do not use it, because their retries follow one specification for all languages.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Policy is an exponential backoff with jitter.
type Policy struct {
	// The backoff begins at Min, and doubles after each pause, up to Max. It is never below Min.
	Min, Max time.Duration
	// Jitter returns a duration in [0, d). Default: a random one. Code that the simulator runs must set it, so that a seed replays a run.
	Jitter func(d time.Duration) time.Duration
}

// Pause returns the length of a pause, given the number of earlier ones. It lies between half of the backoff and all of it.
func (p Policy) Pause(earlier int) time.Duration {
	d := max(p.Min, p.Max)
	if p.Min <= d>>earlier {
		d = p.Min << earlier
	}
	if p.Jitter == nil {
		return d/2 + rand.N(d/2+1)
	}
	return d/2 + p.Jitter(d/2+1)
}

package route

import (
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto/backoff"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// splitRetries is the number of a command's retries that do not double its backoff while a range splits. The new range
// serves after an election of a few milliseconds, and growing pauses would double the time that its tenants wait.
const splitRetries = 10

// retries computes the pauses between the attempts of one command.
type retries struct {
	cfg       *Config
	doublings int
	quick     int // what is left of splitRetries
}

func (r *Router) newBackoff() retries { return retries{cfg: &r.cfg, quick: splitRetries} }

// after returns the pause that follows an error.
func (b *retries) after(err error) time.Duration {
	policy := backoff.Policy{Min: b.cfg.BackoffMin, Max: b.cfg.BackoffMax, Jitter: b.cfg.Jitter}
	pause := max(policy.Pause(b.doublings), rpcerr.PauseOf(err))
	_, stale := errors.AsType[*rpcerr.StaleEpochError](err)
	if b.quick > 0 && (stale || errors.Is(err, errNoRange())) {
		b.quick--
	} else {
		b.doublings++
	}
	return pause
}

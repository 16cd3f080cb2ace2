package route

import (
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// splitRetries is the number of a command's retries that do not double its backoff while a range splits. The new range
// serves after an election of a few milliseconds, and growing pauses would double the time that its tenants wait.
const splitRetries = 10

// backoff computes the pauses between the attempts of one command.
type backoff struct {
	cfg   *Config
	next  time.Duration
	quick int // what is left of splitRetries
}

func (r *Router) newBackoff() backoff { return backoff{&r.cfg, r.cfg.BackoffMin, splitRetries} }

// after returns the pause that follows an error.
func (b *backoff) after(err error) time.Duration {
	pause := max(b.next/2+b.cfg.Jitter(b.next/2+1), rpcerr.PauseOf(err))
	_, stale := errors.AsType[*rpcerr.StaleEpochError](err)
	if b.quick > 0 && (stale || errors.Is(err, errNoRange())) {
		b.quick--
	} else {
		b.next = min(2*b.next, b.cfg.BackoffMax)
	}
	return pause
}

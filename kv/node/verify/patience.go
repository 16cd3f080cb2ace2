package verify

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// loadDigestMax leaves time to answer a load within its call, which waits for a minute.
const loadDigestMax = 40 * time.Second

var errLate = errors.New("its node has not answered in time")

// patience ends the wait of a load for the last digests. The connection to a frozen node ends by its keepalive, but a node whose
// disk hangs would never answer. A digest yields to clients and may rightly take long, so only a minority is given up.
type patience struct {
	cancel  context.CancelCauseFunc
	lacking atomic.Int32 // the voters' digests that a majority still needs
	late    atomic.Bool  // a load has waited for loadDigestMax
}

// newPatience returns the context for the digests of a comparison. The caller must call stop.
func newPatience(ctx context.Context, replicas []*vipkvpb.VerifiedReplica, forLoad bool) (_ context.Context, p *patience, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	p, voters := &patience{cancel: cancel}, int32(0)
	for _, r := range replicas {
		if r.Voter {
			voters++
		}
	}
	p.lacking.Store(voters/2 + 1)
	timer := time.AfterFunc(loadDigestMax, func() {
		p.late.Store(forLoad)
		p.check()
	})
	return ctx, p, func() {
		timer.Stop()
		cancel(nil)
	}
}

// answered counts the digest of a voter.
func (p *patience) answered() {
	p.lacking.Add(-1)
	p.check()
}

func (p *patience) check() {
	if p.late.Load() && p.lacking.Load() <= 0 {
		p.cancel(errLate)
	}
}

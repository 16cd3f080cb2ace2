package verify

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	patienceCheck = time.Second
	// silenceMax is how long a store may leave the heartbeats of this one unanswered while its digest is awaited.
	silenceMax = 5 * time.Second
	// loadDigestMax leaves time to answer a load within its call, which waits for a minute.
	loadDigestMax = 40 * time.Second
)

var (
	errSilent = errors.New("its node does not answer")
	errLate   = errors.New("its node has not answered in time")
)

// patience decides how long a comparison waits for each digest. A digest yields to clients and may rightly take minutes, so no fixed
// timeout fits. But a node that freezes after its Pin keeps its connection open, and would never answer.
type patience struct {
	silent  func(proto.StoreID) bool
	forLoad bool         // it needs only a majority, and so does not wait long for a store whose disk hangs
	lacking atomic.Int32 // the voters' digests that a majority still needs
}

// await calls digest with a context that ends when the store is given up, and then returns the reason.
func (p *patience) await(ctx context.Context, store proto.StoreID, voter bool, digest func(context.Context) error) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- digest(limited) }()
	tick := time.NewTicker(patienceCheck)
	defer tick.Stop()
	var reason error
	for began, heard := time.Now(), time.Now(); ; {
		select {
		case err := <-result:
			if err == nil && voter {
				p.lacking.Add(-1)
			} else if err != nil && reason != nil {
				return reason
			}
			return err
		case <-tick.C:
		}
		if !p.silent(store) {
			heard = time.Now()
		}
		if time.Since(heard) >= silenceMax {
			reason = errSilent
		} else if p.forLoad && time.Since(began) >= loadDigestMax && p.lacking.Load() <= 0 {
			reason = errLate
		}
		if reason != nil {
			cancel()
		}
	}
}

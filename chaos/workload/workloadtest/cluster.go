package workloadtest

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// Faults holds the probability of each fault, from 0 to 1. LostAnswer, Late and Refused also happen with a correct
// store; the others are bugs.
type Faults struct {
	// LostAnswer applies a write but reports an unknown outcome.
	LostAnswer float64
	// Late reports an unknown outcome and applies the write later, if the write's conditions still hold.
	Late float64
	// Refused fails a call without effect.
	Refused float64

	// AckedButLost acknowledges a write without applying it.
	AckedButLost float64
	// AppliedButFailed applies a write but reports a failure.
	AppliedButFailed float64
	// Twice applies a write again some time later, regardless of its conditions.
	Twice float64
	// Stale answers a read from an old state.
	Stale float64
	// Torn reads some keys of a multi-key read from an old state, or applies only a part of a transaction.
	Torn float64
	// Unchecked applies a write although its condition does not hold, or its user is no member.
	Unchecked float64
	// Foreign answers a read with another tenant's data.
	Foreign float64
	// Swapped swaps a new record with the one before it.
	Swapped float64
	// Immortal returns a value after it has expired.
	Immortal float64
	// Forgetful appends a record although the stream already has a record with the same id.
	Forgetful float64
	// Garbled changes one bit of a value that is read.
	Garbled float64
}

// networkDelayMax is the longest delay of a request or a response. writeDelayMax is the longest delay of a late or
// repeated write. staleAge is the age of the state that a stale read sees.
const (
	networkDelayMax = 4 * time.Millisecond
	writeDelayMax   = 2 * time.Second
	staleAge        = 500 * time.Millisecond
)

// Cluster is an in-memory database with one workload.Store for each tenant. All methods are safe for concurrent use.
type Cluster struct {
	mu      sync.Mutex
	faults  Faults
	r       *rand.Rand
	last    uint64 // newest timestamp handed out
	tenants map[string]*tenant
	order   []*tenant      // in the order of their creation
	delayed sync.WaitGroup // counts the pending delayed writes
}

// New creates an empty cluster. seed determines the faults; the results also depend on the order of the calls.
func New(f Faults, seed uint64) *Cluster {
	return &Cluster{faults: f, r: rand.New(rand.NewPCG(seed, 1)), tenants: map[string]*tenant{}}
}

// Tenant returns the store of a tenant, and creates it if necessary.
func (c *Cluster) Tenant(name string) workload.Store {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tenants[name] == nil {
		c.tenants[name] = &tenant{c, map[string][]version{}, map[string][]client.Record{}, map[string]map[string]*client.Member{}}
		c.order = append(c.order, c.tenants[name])
	}
	return c.tenants[name]
}

// SetFaults changes the faults from now on.
func (c *Cluster) SetFaults(f Faults) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = f
}

// Settle waits until all delayed writes are applied.
func (c *Cluster) Settle() { c.delayed.Wait() }

// nextLocked returns a new timestamp: milliseconds, then an 18-bit counter.
func (c *Cluster) nextLocked() uint64 {
	c.last = max(c.last+1, timestampOf(time.Now()))
	return c.last
}

func timestampOf(t time.Time) uint64 { return uint64(proto.MakeTimestamp(t.UnixMilli(), 0)) }
func millisOf(ts uint64) int64       { return proto.Timestamp(ts).Physical() }

// chanceLocked returns true with probability p.
func (c *Cluster) chanceLocked(p float64) bool { return p > 0 && c.r.Float64() < p }

// call runs serve under the lock, between the network delays of the request and the response.
func (c *Cluster) call(ctx context.Context, serve func() error) error {
	c.networkDelay()
	defer c.networkDelay()
	c.mu.Lock()
	defer c.mu.Unlock()
	if ctx.Err() != nil || c.chanceLocked(c.faults.Refused) {
		return cmp.Or(ctx.Err(), errRefused)
	}
	return serve()
}

func (c *Cluster) networkDelay() {
	c.mu.Lock()
	d := time.Duration(c.r.Int64N(int64(networkDelayMax)))
	c.mu.Unlock()
	time.Sleep(d)
}

// laterLocked calls f under the lock after a random delay.
func (c *Cluster) laterLocked(f func()) {
	d := time.Duration(c.r.Int64N(int64(writeDelayMax)))
	c.delayed.Go(func() {
		time.Sleep(d)
		c.mu.Lock()
		defer c.mu.Unlock()
		f()
	})
}

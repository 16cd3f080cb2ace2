// Package phase adds up where the time of one call goes. The gateway puts a Times into the context of a call that it
// wants timed, and the router and the executor add to it. A nil *Times records nothing and reads no clock, so a call
// that is not timed pays only for From.
package phase

import (
	"context"
	"sync/atomic"
	"time"
)

// Phase is a part of a call's time. Nodes send the numbers to each other, so a new phase gets the next one.
type Phase int

// The phases, in the order in which a call passes them.
const (
	Admit     Phase = iota // checking the credential and the quota
	Route                  // finding the leader, and the pauses before retries
	Forward                // the way to a leader on another node and back
	Queue                  // waiting for the tenant's share of the store
	Latch                  // waiting for other writes and transactions
	Timestamp              // waiting for the oracle
	Confirm                // proving that the store still leads
	Evaluate               // reading the store and building the batch
	Replicate              // syncing the log on a quorum, and applying the entry
	Other                  // the rest, such as receiving, decoding and encoding
	Count                  // the number of phases
)

// String returns the name that users see.
func (p Phase) String() string {
	return [Count]string{"admit", "route", "forward", "queue", "latch", "timestamp", "confirm", "evaluate",
		"replicate", "other"}[p]
}

// Times holds the time of each phase. Several goroutines may add to it, also after the call has ended.
type Times struct {
	began          time.Time
	ns             [Count]atomic.Int64
	rangeID, store atomic.Uint64
}

// Mark is a moment, as the time since the beginning of a Times.
type Mark time.Duration

// New returns the Times of a call that began at the given moment, which is Mark 0.
func New(began time.Time) *Times { return &Times{began: began} }

// NewNow is New for a call that begins now.
func NewNow() *Times { return New(time.Now()) }

type key struct{}

// With returns a context that carries t.
func With(ctx context.Context, t *Times) context.Context { return context.WithValue(ctx, key{}, t) }

// From returns the Times in ctx, or nil.
func From(ctx context.Context) *Times {
	t, _ := ctx.Value(key{}).(*Times)
	return t
}

// Start returns the present moment.
func (t *Times) Start() Mark {
	if t == nil {
		return 0
	}
	return Mark(time.Since(t.began))
}

// Stop adds the time since from to p, and returns the present moment.
func (t *Times) Stop(p Phase, from Mark) Mark {
	if t == nil {
		return 0
	}
	now := t.Start()
	t.ns[p].Add(int64(now - from))
	return now
}

// Nanos returns the time of each phase so far.
func (t *Times) Nanos() (ns [Count]int64) {
	for p := range ns {
		ns[p] = t.ns[p].Load()
	}
	return ns
}

// Add adds times that were measured elsewhere, and returns their sum. It ignores phases that this build does not know.
func (t *Times) Add(ns []int64) (sum Mark) {
	if t == nil {
		return 0
	}
	for p, n := range ns[:min(len(ns), int(Count))] {
		if n > 0 {
			t.ns[p].Add(n)
			sum += Mark(n)
		}
	}
	return sum
}

// SentTo notes where a command of the call goes.
func (t *Times) SentTo(rangeID, store uint64) {
	if t != nil {
		t.rangeID.Store(rangeID)
		t.store.Store(store)
	}
}

// Target returns the arguments of the last call of SentTo.
func (t *Times) Target() (rangeID, store uint64) { return t.rangeID.Load(), t.store.Load() }

// A unary call with the header Header gets a vipkvpb.TimedCall in the trailer Trailer.
const (
	Header  = "vipkv-trace"
	Trailer = "vipkv-trace-bin"
)

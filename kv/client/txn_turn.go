package client

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// turnAfterLosses is the number of lost commits after which a transaction asks for a turn.
	turnAfterLosses = 2
	// turnWaitMax bounds the wait for a turn. The transaction then runs once without it.
	turnWaitMax = time.Minute
	// A read renews a turn that is turnRenewal old. Nothing does so in the background, so a stalled function loses it.
	turnRenewal = time.Second
	// turnCallMax bounds a renewal and a release. It allows for one attempt at a node that has failed.
	turnCallMax = 2 * time.Second
	// turnRunsMax is the number of runs after which a turn that keeps growing is released, so that other writes get through.
	turnRunsMax = 3
	// prefetchBytesMax is the size of the values at which a prefetch stops.
	prefetchBytesMax = 16 << 20
)

// txnTurn is the turn of one transaction (vipkvpb.Turn), across all runs of its function. A turn only saves runs. So if
// the cluster refuses it, as before the end of an upgrade, the run goes ahead without one. Only a transaction that was too
// slow for its turns gives up.
type txnTurn struct {
	locks  locks // has the client and the owner
	losses int
	wanted *vipkvpb.Turn   // for the next run; nil: none
	asked  []*vipkvpb.Turn // since the last release
	// held is true if the current run has got the turn, at renewed or earlier. Otherwise refusal may say why not.
	held    bool
	renewed time.Time
	refusal error
}

// lost notes that a run has lost its commit, and chooses the keys that the next run locks.
func (t *txnTurn) lost(tx *Tx) {
	if t.losses++; t.losses < turnAfterLosses && t.wanted == nil {
		return
	}
	w := &vipkvpb.Turn{}
	for _, key := range slices.Sorted(maps.Keys(tx.read)) {
		w.Reads = append(w.Reads, []byte(key))
	}
	for _, c := range tx.Conditions {
		w.Reads = append(w.Reads, c.Key)
	}
	spans := slices.Concat(tx.scanned, tx.Unchanged)
	if t.losses > turnAfterLosses { // the part that a scan shows may move, like the head of a queue
		spans = append(spans, tx.wholeScans...)
	}
	for _, s := range widenSpans(mergeSpans(spans), unchangedMax) {
		w.Scans = append(w.Scans, &vipkvpb.Turn_Span{Start: s.Start, End: s.End})
	}
	for _, m := range tx.Mutations {
		w.Writes = append(w.Writes, m.Key)
	}
	for _, n := range tx.Numbers {
		w.Writes = append(w.Writes, n.Key)
	}
	t.wanted = w
}

// extend keeps the turn for the next run if the last one has read other keys, and those are free. What has led the
// function to these keys then cannot change again. Otherwise extend releases the turn.
func (t *txnTurn) extend(ctx context.Context) {
	readsOf := func(t *vipkvpb.Turn) *vipkvpb.Turn { return &vipkvpb.Turn{Reads: t.Reads, Scans: t.Scans} }
	if n := len(t.asked); t.held && n < turnRunsMax && !gproto.Equal(readsOf(t.wanted), readsOf(t.asked[n-1])) {
		if t.asked = append(t.asked, t.wanted); t.renew(ctx) {
			return
		}
	}
	t.release(ctx)
}

// take waits for the turn, if the run needs one. The caller must call release.
func (t *txnTurn) take(ctx context.Context) {
	if t.wanted == nil || t.held {
		return
	}
	if t.refusal = t.locks.identify(ctx); t.refusal != nil {
		return
	}
	t.asked = append(t.asked, t.wanted)
	now := t.locks.c.opts.World.Now
	for began := now(); !t.held && t.refusal == nil; {
		if t.renewed = now(); t.renewed.Sub(began) >= turnWaitMax {
			t.refusal = errors.New("other transactions had the keys for a minute")
		} else {
			t.held, t.refusal = t.locks.c.lock(ctx, &vipkvpb.LockRequest{Owner: requestID(t.locks.owner), Turn: t.wanted})
		}
	}
	if !t.held {
		t.release(ctx)
	}
}

// keep renews the turn if that is due.
func (t *txnTurn) keep(ctx context.Context) {
	if t.held && t.locks.c.opts.World.Now().Sub(t.renewed) >= turnRenewal {
		t.renew(ctx)
	}
}

func (t *txnTurn) renew(ctx context.Context) (held bool) {
	held = t.send(ctx, &vipkvpb.LockRequest{Turn: t.wanted, Renew: true})
	t.renewed = t.locks.c.opts.World.Now()
	return held
}

// release ends the turn, even if the caller's context has ended.
func (t *txnTurn) release(ctx context.Context) {
	for _, keys := range t.asked {
		t.send(context.WithoutCancel(ctx), &vipkvpb.LockRequest{Turn: keys, Release: true})
	}
	t.asked, t.held = nil, false
}

// send makes a call that does not wait, as a best effort.
func (t *txnTurn) send(ctx context.Context, req *vipkvpb.LockRequest) (held bool) {
	ctx, cancel := t.locks.c.opts.World.Wait.WithTimeout(ctx, turnCallMax)
	defer cancel()
	req.Owner = requestID(t.locks.owner)
	held, _ = t.locks.c.lock(ctx, req)
	return held
}

// owner returns CommitRequest.TurnOwner.
func (t *txnTurn) owner() *vipkvpb.RequestId {
	if !t.held {
		return nil
	}
	return requestID(t.locks.owner)
}

// lockAhead takes the locks with which a run begins. A few advisory locks come before the turn, so that the transaction
// does not overtake their queue. Many would expire while they are taken one by one, so a turn replaces them.
func (tx *Tx) lockAhead(ctx context.Context) error {
	l, t := tx.locks, tx.turn
	many := len(l.keys) > conflictLocksMax
	if many {
		if t.wanted == nil {
			t.wanted = &vipkvpb.Turn{Reads: slices.Clone(l.keys), Writes: slices.Clone(l.keys)}
		}
		t.take(ctx)
	}
	if !t.held {
		if err := l.acquire(ctx, l.keys...); err != nil {
			return err
		}
	}
	if !many {
		t.take(ctx)
	}
	if rpcerr.IsTurnsExhausted(t.refusal) {
		return t.refusal
	}
	return tx.prefetch(ctx)
}

// prefetch reads the keys of the turn in batches. A function that reads them one by one then blocks other writers for
// a few round trips, instead of one for each key.
func (tx *Tx) prefetch(ctx context.Context) error {
	if !tx.turn.held {
		return nil
	}
	tx.prefetched = map[string]Item{}
	for keys, size := tx.turn.wanted.Reads, 0; len(keys) > 0 && size < prefetchBytesMax; {
		items, n, err := tx.fetchPage(ctx, keys[:min(len(keys), batchGetMax)])
		if err != nil {
			return err
		}
		for _, key := range keys[:n] {
			tx.prefetched[string(key)] = Item{}
		}
		for _, item := range items {
			tx.prefetched[string(item.Key)], size = item, size+len(item.Value)
		}
		keys = keys[n:]
	}
	return nil
}

// fetchKnown passes the prefetched keys that exist to found, and returns the keys that were not prefetched.
func (tx *Tx) fetchKnown(keys [][]byte, found func(Item)) (unknown [][]byte) {
	if tx.prefetched == nil {
		return keys
	}
	for _, key := range keys {
		if item, known := tx.prefetched[string(key)]; !known {
			unknown = append(unknown, key)
		} else if item.Version != 0 {
			item.Key, item.Value = bytes.Clone(item.Key), bytes.Clone(item.Value) // the function may change them
			found(item)
		}
	}
	return unknown
}

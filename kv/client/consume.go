package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	consumeWait         = 10 * time.Second // of one call of Changes
	consumeLimitDefault = 100
	// cursorSaveInterval is how often an idle consumer saves its token, which would otherwise grow too old.
	cursorSaveInterval = time.Minute
	consumeHoldMax     = 7 * 24 * time.Hour
)

// ConsumeOptions holds the options for Consume and ConsumeRecords.
type ConsumeOptions struct {
	// Cursor is the key that holds the consumer's position. Required. Deleting the key resets the consumer, and ends
	// its hold.
	Cursor []byte
	// InitialState makes a new consumer begin with the keys or records that exist. Otherwise it begins now.
	InitialState bool
	// Limit is the largest number of changes in one transaction. Default: 100.
	Limit int
	// Hold is how far Consume may fall behind, running or not, and still get every change: at most 7 days. Default: the
	// cluster's setting consumer-hold, which is 24 hours unless it was changed.
	Hold time.Duration
	// Resync makes the consumer go on after a gap, instead of failing. It then gets each key and record that exists and
	// that it has not processed. It misses the deletions and the overwritten versions since its position. After a
	// restore, it gets the keys that have an expiry once more. ConsumeRecords goes on with the oldest record that it
	// has not processed.
	Resync bool
	// OnFailure says what to do if the consumer's function fails. nil: return its error.
	OnFailure *FailurePolicy
	// Warn, if not nil, is called when the consumer goes on without its promise: with an error that wraps
	// ErrNotRegistered or ErrBranched, or with the error that Resync has passed over. Without Warn, a consumer that has asked
	// for a Hold fails with ErrNotRegistered.
	Warn func(error)
}

func (o *ConsumeOptions) check(t Target) error {
	switch {
	case o.Hold < 0 || o.Hold > consumeHoldMax:
		return rpcerr.Invalid("hold", "must be between 0 and 7 days")
	case o.OnFailure != nil:
		return o.OnFailure.check(t)
	}
	return nil
}

// Consume calls f with the changes of a target, and commits what f writes to tx together with the new position. So
// each change has exactly one effect in the store, even if the consumer crashes, or several run with the same cursor. f
// may run more than once for a change, as in Txn, so its effects outside tx happen at least once. f never sees changes of
// the cursor, but it does see its own other writes if they lie in the target.
//
// The cluster keeps the changes after the cursor for ConsumeOptions.Hold. Consume fails with *rpcerr.GapError if it is
// further behind, if the kept changes have filled the tenant's storage quota, or if the tenant was restored or replaced;
// see ConsumeOptions.Resync. Otherwise it runs until ctx ends, f returns an error, or a call fails for good.
func (c *Client) Consume(ctx context.Context, t Target, o ConsumeOptions, f func(tx *Tx, changes []Change) error) error {
	cs := &consumer{c: c, o: o, target: t}
	return cs.run(ctx, &changeReader{consumer: cs, f: f})
}

// changeReader is the part of Consume that differs from ConsumeRecords.
type changeReader struct {
	*consumer
	f func(tx *Tx, changes []Change) error
	// midway is true if the last save lay before the present. That position may be old, so the present is saved too.
	midway bool
}

func (r *changeReader) step(ctx context.Context) error {
	if r.version == 0 && len(r.registered.GetStart()) > 0 { // saved first, so that the hold covers the first batch
		return r.commit(ctx, r.registered.Start, nil)
	}
	o := ChangesOptions{WatchOptions: WatchOptions{Token: r.position, InitialState: r.o.InitialState},
		Limit: r.limit(), Resync: r.mayResync()}
	if r.version != 0 && !r.savedAt.IsZero() && !r.midway { // otherwise the position is saved at once
		o.Wait = min(consumeWait, r.saveInterval())
	}
	b, err := r.c.Changes(ctx, r.target, o)
	if err != nil {
		return cursorError(err)
	}
	if b.Resynced != nil {
		return r.resync(ctx, b.Token, b.Resynced)
	}
	if b.BranchedAt != 0 {
		r.warnOfBranch(fmt.Sprint("after the promotion at ", b.BranchedAt))
	}
	changes := slices.DeleteFunc(b.Changes, func(ch Change) bool { return bytes.Equal(ch.Key, r.o.Cursor) })
	switch {
	case len(changes) > 0:
		r.midway = b.More
		return r.deliver(ctx, changes, b.Token, func(tx *Tx) error { return r.f(tx, changes) })
	case r.version == 0 || r.midway && !b.More || r.now().Sub(r.savedAt) >= r.saveInterval():
		r.midway = b.More
		return r.commit(ctx, b.Token, nil)
	}
	r.position = b.Token
	return nil
}

func (r *changeReader) checkPosition(ctx context.Context, position []byte) error {
	_, err := r.c.Changes(ctx, r.target, ChangesOptions{WatchOptions: WatchOptions{Token: position, KeysOnly: true}, Limit: 1})
	return cursorError(err)
}

// cursorError restates the refusal of a token for the cursor that holds it.
func cursorError(err error) error {
	bad, ok := errors.AsType[*rpcerr.InvalidArgumentError](err)
	switch {
	case !ok || bad.Field != "token":
		return err
	case bad.Reason == "belongs to another tenant": // so the cursor is a copy; nodes of 0.3.0 do not say that
		return gapError("its position is from before the tenant was restored, cloned, imported or replaced")
	}
	return rpcerr.Invalid("cursor", bad.Reason+"; give each consumer a key of its own")
}

func gapError(reason string) error { return &rpcerr.GapError{Gap: &vipkvpb.Gap{Reason: reason}} }

// isGap reports whether err says that the changes or records after a position are gone.
func isGap(err error) bool {
	_, gap := errors.AsType[*rpcerr.GapError](err)
	_, truncated := errors.AsType[*rpcerr.BelowFloorError](err)
	return gap || truncated
}

// reader reads for a consumer.
type reader interface {
	// step reads and processes one batch, or waits for one.
	step(context.Context) error
	// checkPosition fails with a gap if the consumer could not continue at a position.
	checkPosition(ctx context.Context, position []byte) error
}

// consumer is the state of one call of Consume or ConsumeRecords.
type consumer struct {
	c       *Client
	o       ConsumeOptions
	target  Target
	records bool // it belongs to ConsumeRecords

	version  uint64    // of the cursor; 0: it does not exist
	saved    []byte    // the cursor's value
	position []byte    // saved, or a later position if no change lies between them
	savedAt  time.Time // zero: the cursor was loaded, and has not been saved since
	// gapAt is the version of the cursor at the last gap. The tenant may have been replaced by then, with another cursor.
	// So a gap counts only if it recurs after the cursor was loaded again.
	gapAt uint64
	// verified is true if ConsumeRecords has found the position in its stream since the cursor was loaded.
	verified bool
	// branch is the last argument of warnOfBranch.
	branch string
	// generation is the tenant's when the cursor was loaded. No batch is from an earlier one.
	generation uint64

	registration
	narrowedTo int // the limit while the consumer looks for the change that fails; 0: it does not
}

func (cs *consumer) now() time.Time { return cs.c.opts.World.Now() }

func (cs *consumer) warn(err error) {
	if cs.o.Warn != nil {
		cs.o.Warn(err)
	}
}

// warnOfBranch reports a branch once. It precedes the branch's first batch, so a consumer that stops in between is told again.
func (cs *consumer) warnOfBranch(which string) {
	if which != cs.branch {
		cs.branch = which
		cs.warn(fmt.Errorf("the consumer %q goes on %s: %w", cs.o.Cursor, which, ErrBranched))
	}
}

// run loads the cursor and calls r.step until it fails. Then it starts again, if the error is transient. That is safe
// after an unknown outcome too: of two commits from the same version of the cursor, only one can take effect.
func (cs *consumer) run(ctx context.Context, r reader) error {
	if err := cs.o.check(cs.target); err != nil {
		return err
	}
	var restarts backoff
	for begun := false; ; {
		err := cs.load(ctx, r)
		loaded := err == nil
		for begun = begun || loaded; err == nil; {
			if err = cs.renew(ctx); err == nil {
				err = r.step(ctx)
			}
		}
		if !errors.Is(err, errCursorMoved) { // the tenant may be another one by now
			cs.renewAt = time.Time{}
		}
		own, isOwn := errors.AsType[consumerError](err)
		switch {
		case isOwn:
			if !cs.isTransient(own.error) || !cs.c.pauseIfTransient(ctx, own.error, &restarts, true) {
				return own.error
			}
		case errors.Is(err, errCursorMoved), errors.Is(err, errStartOver):
		case isGap(err) && loaded && !cs.isAtGap():
			cs.gapAt = cs.version
		case !begun || !cs.c.pauseIfTransient(ctx, err, &restarts, loaded):
			return cmp.Or(ctx.Err(), cs.explainGap(err))
		}
	}
}

// isTransient reports whether an error of the caller's function comes from the store, and is likely to pass.
func (cs *consumer) isTransient(err error) bool {
	_, ofStore := status.FromError(err)
	_, givenUp := errors.AsType[*BatchError](err)
	return ofStore && !givenUp && isTransient(err)
}

// load reads the cursor. If that has vanished, its deletion resets the consumer, but a restore of a time before the
// consumer existed is a gap.
func (cs *consumer) load(ctx context.Context, r reader) error {
	item, err := cs.c.Get(ctx, cs.o.Cursor)
	switch missing := errors.Is(err, ErrNotFound); {
	case missing && cs.version != 0:
		if err := r.checkPosition(ctx, cs.position); err != nil {
			return err
		}
		cs.renewAt = time.Time{}
	case missing:
	case err != nil:
		return err
	case len(item.Value) == 0:
		return rpcerr.Invalid("cursor", "holds an empty value")
	}
	cs.version, cs.saved, cs.position, cs.savedAt = item.Version, item.Value, item.Value, time.Time{}
	cs.verified, cs.generation = false, cs.c.generation()
	return nil
}

// isAtGap reports whether the consumer has met a gap, and has been at the saved position since it has loaded the cursor
// again.
func (cs *consumer) isAtGap() bool {
	return cs.gapAt == cs.version && bytes.Equal(cs.position, cs.saved)
}

// mayResync reports whether the consumer should pass over a gap now.
func (cs *consumer) mayResync() bool { return cs.o.Resync && cs.version != 0 && cs.isAtGap() }

// resync saves the position from which the consumer goes on after a gap.
func (cs *consumer) resync(ctx context.Context, position []byte, gap error) error {
	gap = cs.explainGap(gap)
	if err := cs.commit(ctx, position, nil); err != nil {
		return err
	}
	cs.renewAt = time.Time{}
	cs.warn(fmt.Errorf("the consumer %q goes on with what exists, after a gap: %w", cs.o.Cursor, gap))
	return nil
}

var (
	// errCursorMoved means that another consumer, or an attempt of unknown outcome, has changed the cursor.
	errCursorMoved = errors.New("the cursor has moved")
	// errStartOver means that the consumer must load its cursor again, because its tenant may have been replaced.
	errStartOver = errors.New("the stream has changed")
)

// consumerError wraps an error of the caller's function.
type consumerError struct{ error }

func (e consumerError) Unwrap() error { return e.error }

// commit saves a position together with the writes of f, if the cursor is unchanged. f may be nil.
func (cs *consumer) commit(ctx context.Context, position []byte, f func(*Tx) error) error {
	written, err := cs.c.Txn(ctx, func(tx *Tx) error {
		item, err := tx.Get(ctx, cs.o.Cursor)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		if item.Version != cs.version {
			return errCursorMoved
		}
		if cs.c.generation() != cs.generation {
			return errStartOver
		}
		tx.savesPosition = true
		if f != nil {
			if err := f(tx); err != nil {
				return err
			}
		}
		if tx.Put(cs.o.Cursor, position); cs.registered != nil {
			tx.Cursor = cs.o.Cursor
		}
		return nil
	})
	if err != nil {
		return err
	}
	if cs.version == 0 { // the cluster drops a registration whose cursor does not appear soon
		cs.renewAt = time.Time{}
	}
	cs.version, cs.saved, cs.position, cs.savedAt = written.Version, position, position, cs.now()
	return nil
}

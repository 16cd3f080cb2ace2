package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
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
)

// ConsumeOptions holds the options for Consume and ConsumeRecords.
type ConsumeOptions struct {
	// Cursor is the key that holds the consumer's position. Required. Deleting the key resets the consumer.
	Cursor []byte
	// InitialState makes a new consumer begin with the keys or records that exist. Otherwise it begins now.
	InitialState bool
	// Limit is the largest number of changes in one transaction. Default: 100.
	Limit int
}

// Consume calls f with the changes of a target, and commits what f writes to tx together with the new position. So
// each change has exactly one effect in the store, even if the consumer crashes, or several run with the same cursor. f
// may run more than once for a change, as in Txn, so its effects outside tx happen at least once.
//
// Consume runs until ctx ends, f returns an error, or a call fails for good. It fails with *rpcerr.GapError if it has
// been stopped for longer than the tenant's history. f never sees changes of the cursor, but it does see its own other
// writes if they lie in the target.
func (c *Client) Consume(ctx context.Context, t Target, o ConsumeOptions, f func(tx *Tx, changes []Change) error) error {
	return c.consume(ctx, o, func(cur *cursor) error {
		b, err := c.Changes(ctx, t, ChangesOptions{Limit: cmp.Or(o.Limit, consumeLimitDefault), Wait: cur.wait(),
			WatchOptions: WatchOptions{Token: cur.position, InitialState: o.InitialState}})
		if bad, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); ok && bad.Field == "token" {
			return rpcerr.Invalid("cursor", bad.Reason+"; give each consumer a key of its own")
		}
		if err != nil {
			return err
		}
		changes := slices.DeleteFunc(b.Changes, func(ch Change) bool { return bytes.Equal(ch.Key, o.Cursor) })
		if len(changes) > 0 {
			return cur.commit(ctx, b.Token, func(tx *Tx) error { return f(tx, changes) })
		}
		if cur.version == 0 || c.opts.World.Now().Sub(cur.savedAt) >= cursorSaveInterval {
			return cur.commit(ctx, b.Token, nil)
		}
		cur.position = b.Token
		return nil
	})
}

// ConsumeRecords is like Consume for the records of one stream, without their later edits. Its cursor holds a record's
// number, so it can be stopped for as long as the stream keeps its records. If records were truncated before it has seen
// them, it fails with *rpcerr.BelowFloorError. It fails with *rpcerr.GapError if the stream was deleted.
func (c *Client) ConsumeRecords(ctx context.Context, stream string, o ConsumeOptions, f func(tx *Tx, records []Record) error) error {
	var token []byte // from before the last read
	return c.consume(ctx, o, func(cur *cursor) error {
		after, epoch, start, err := parseRecordCursor(cur.position)
		if err != nil {
			return err
		}
		page, err := c.Read(ctx, stream, ReadOptions{After: after, Limit: cmp.Or(o.Limit, consumeLimitDefault)})
		if err == nil && start != nil && page.Head.FloorSeq > 1 {
			err = c.checkFirstRecord(ctx, stream, start, page.Head.FloorSeq)
		}
		position := func(seq uint64) []byte { return fmt.Appendf(nil, "%d/%x", seq, page.Head.Epoch) }
		switch {
		case err != nil:
			return err
		case epoch != "" && epoch != fmt.Sprintf("%x", page.Head.Epoch):
			return &rpcerr.GapError{Gap: &vipkvpb.Gap{Reason: "the stream was deleted"}}
		case cur.version == 0 && !o.InitialState && page.Head.Exists:
			return cur.commit(ctx, position(page.Head.LastSeq), nil)
		case cur.version == 0 && !o.InitialState && token != nil:
			return cur.commit(ctx, fmt.Appendf(nil, "0/@%x", token), nil)
		case len(page.Records) > 0:
			return cur.commit(ctx, position(page.Records[len(page.Records)-1].Seq), func(tx *Tx) error { return f(tx, page.Records) })
		}
		wait := ChangesOptions{WatchOptions: WatchOptions{Token: token, KeysOnly: true}, Limit: 1}
		if token != nil {
			wait.Wait = consumeWait
		}
		b, err := c.Changes(ctx, Stream(stream), wait)
		if token = b.Token; len(b.Changes) > 0 {
			token = nil // the reads catch up, and the next wait begins after them
		}
		if _, old := errors.AsType[*rpcerr.GapError](err); old {
			return nil
		}
		return err
	})
}

// checkFirstRecord fails if the first record since the token has been truncated, or if that is no longer known. The floor
// alone does not tell, because the numbers of a new stream may continue after those of a deleted one.
func (c *Client) checkFirstRecord(ctx context.Context, stream string, token []byte, floor uint64) error {
	for {
		b, err := c.Changes(ctx, Stream(stream), ChangesOptions{WatchOptions: WatchOptions{Token: token, KeysOnly: true}, Limit: 1})
		if _, old := errors.AsType[*rpcerr.GapError](err); old || len(b.Changes) > 0 && b.Changes[0].Truncated {
			return &rpcerr.BelowFloorError{BelowFloor: &vipkvpb.BelowFloor{FloorSeq: floor}}
		}
		if token = b.Token; err != nil || len(b.Changes) > 0 || !b.More {
			return err
		}
	}
}

// parseRecordCursor parses "SEQ/EPOCH", or "0/@TOKEN" with a token from a time at which the stream did not exist.
func parseRecordCursor(position []byte) (seq uint64, epoch string, start []byte, err error) {
	if position == nil {
		return 0, "", nil, nil
	}
	number, epoch, found := strings.Cut(string(position), "/")
	seq, err = strconv.ParseUint(number, 10, 64)
	if token, ok := strings.CutPrefix(epoch, "@"); ok && err == nil {
		epoch = ""
		start, err = hex.DecodeString(token)
	}
	if err != nil || !found {
		return 0, "", nil, rpcerr.Invalid("cursor", "does not hold a position of ConsumeRecords")
	}
	return seq, epoch, start, nil
}

// cursor is a consumer's position.
type cursor struct {
	c        *Client
	key      []byte
	version  uint64 // of the key; 0: it does not exist
	position []byte // the key's value, or a later position if no change lies between them
	savedAt  time.Time
}

// wait returns how long to wait for changes. A new consumer does not wait, so that it saves its start at once.
func (cur *cursor) wait() time.Duration {
	if cur.version == 0 {
		return 0
	}
	return consumeWait
}

// errCursorMoved means that another consumer, or an attempt of unknown outcome, has changed the cursor.
var errCursorMoved = errors.New("the cursor has moved")

// consumerError wraps an error of the caller's function.
type consumerError struct{ error }

func (e consumerError) Unwrap() error { return e.error }

// commit saves a position together with the writes of f, if the cursor is unchanged. f may be nil.
func (cur *cursor) commit(ctx context.Context, position []byte, f func(*Tx) error) error {
	written, err := cur.c.Txn(ctx, func(tx *Tx) error {
		item, err := tx.Get(ctx, cur.key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		if item.Version != cur.version {
			return errCursorMoved
		}
		if f != nil {
			if err := f(tx); err != nil {
				return consumerError{err}
			}
		}
		tx.Put(cur.key, position)
		return nil
	})
	if err == nil {
		cur.version, cur.position, cur.savedAt = written.Version, position, cur.c.opts.World.Now()
	}
	return err
}

// consume reads the cursor and calls step until it fails. Then it starts again, if the error is transient. That is safe
// after an unknown outcome too: of two commits from the same version of the cursor, only one can take effect.
func (c *Client) consume(ctx context.Context, o ConsumeOptions, step func(*cursor) error) error {
	for begun := false; ; {
		item, err := c.Get(ctx, o.Cursor)
		if errors.Is(err, ErrNotFound) {
			err = nil
		} else if err == nil && len(item.Value) == 0 {
			err = rpcerr.Invalid("cursor", "holds an empty value")
		}
		cur := &cursor{c: c, key: o.Cursor, version: item.Version, position: item.Value}
		for begun = begun || err == nil; err == nil; {
			err = step(cur)
		}
		if own, ok := errors.AsType[consumerError](err); ok {
			if _, ofStore := status.FromError(own.error); !ofStore || !c.pauseIfTransient(ctx, own.error) {
				return own.error
			}
		} else if !errors.Is(err, errCursorMoved) && (!begun || !c.pauseIfTransient(ctx, err)) {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

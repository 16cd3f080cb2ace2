package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// recheckAfter is the time from which a batch of records may have outlasted the replacement of its tenant.
const recheckAfter = 250 * time.Millisecond

// ConsumeRecords is like Consume for the records of one stream, without their later edits. Its cursor holds a record's
// number, so it needs no hold, and can be stopped for as long as the stream keeps its records. If records were truncated
// before it has seen them, it fails with *rpcerr.BelowFloorError. It fails with *rpcerr.GapError if the stream was
// deleted. After a restore or recovery it continues, if the stream still has the last record that it has processed. It
// then warns with ErrBranched, as after a promotion.
func (c *Client) ConsumeRecords(ctx context.Context, stream string, o ConsumeOptions, f func(tx *Tx, records []Record) error) error {
	cs := &consumer{c: c, o: o, target: Stream(stream), records: true}
	return cs.run(ctx, &recordReader{consumer: cs, stream: stream, f: f})
}

// recordReader is the part of ConsumeRecords that differs from Consume.
type recordReader struct {
	*consumer
	stream string
	f      func(tx *Tx, records []Record) error
	token  []byte // from before the last read
}

func recordPosition(seq uint64, head Head) []byte { return fmt.Appendf(nil, "%d/%x", seq, head.Epoch) }

func (r *recordReader) step(ctx context.Context) error {
	readAt := r.now()
	page, restored, err := r.read(ctx)
	if isGap(err) && r.mayResync() {
		return r.resyncRecords(ctx, err)
	}
	if err != nil {
		return err
	}
	if r.version == 0 && len(page.Records) > 0 { // the registration may be old, if the stream was empty
		if err := r.register(ctx); err != nil {
			return err
		}
	}
	switch n := len(page.Records); {
	case r.version == 0 && !r.o.InitialState && page.Head.Exists:
		return r.commit(ctx, recordPosition(page.Head.LastSeq, page.Head), nil)
	case r.version == 0 && !r.o.InitialState && r.token != nil:
		return r.commit(ctx, fmt.Appendf(nil, "0/@%x", r.token), nil)
	case n > 0:
		return r.deliver(ctx, appendsOf(r.stream, page.Records), recordPosition(page.Records[n-1].Seq, page.Head),
			func(tx *Tx) error { return r.f(tx, page.Records) },
			func() error { return r.recheck(ctx, page.Head, readAt) })
	case restored: // adopt the new epoch now, because the record that proves the restore may be truncated later
		return r.commit(ctx, recordPosition(page.Head.LastSeq, page.Head), nil)
	}
	return r.await(ctx)
}

// read returns the records after the consumer's position. restored is true if the stream is a copy or a branch of the one that the
// position names.
func (r *recordReader) read(ctx context.Context) (page ReadPage, restored bool, err error) {
	after, epoch, start, err := parseRecordCursor(r.position)
	if err != nil {
		return page, false, err
	}
	page, err = r.c.Read(ctx, r.stream, ReadOptions{After: after, Limit: r.limit()})
	saved, _ := hex.DecodeString(epoch) // a damaged one is that of no stream
	restored = epoch != "" && !bytes.Equal(saved, page.Head.Epoch)
	switch {
	case err != nil:
	case start != nil && page.Head.FloorSeq > 1:
		err = r.c.checkFirstRecord(ctx, r.stream, start, page.Head.FloorSeq)
	case restored && !branch.SameStream(saved, page.Head.Epoch),
		epoch != "" && (after > page.Head.LastSeq || (restored || !r.verified) && after >= page.Head.FloorSeq): // older releases keep the epoch
		err = r.checkLast(ctx, after, page.Head)
	}
	if r.verified = err == nil; r.verified && restored {
		r.warnOfBranch(fmt.Sprintf("after record %d in the epoch %x", after, page.Head.Epoch))
	}
	return page, restored, err
}

// checkLast fails with a gap unless the stream has the last record that the consumer has processed. A restored copy keeps
// the numbers and times of records, and the version of the cursor. In a stream that was deleted and made again, or that has
// lost its newest records in a recovery, the record is missing, or younger than the cursor.
func (r *recordReader) checkLast(ctx context.Context, last uint64, head Head) error {
	if !head.Exists || last < head.FloorSeq || last > head.LastSeq {
		return gapError("the stream was deleted, or it was restored or recovered without the last record that the consumer has processed")
	}
	page, err := r.c.Read(ctx, r.stream, ReadOptions{After: last - 1, Limit: 1})
	switch {
	case err != nil:
		return err
	case !bytes.Equal(page.Head.Epoch, head.Epoch) || len(page.Records) == 0 || page.Records[0].Seq != last:
		return errStartOver
	case !page.Records[0].AppendTime.Before(r.afterSave()):
		return gapError("the stream was deleted, or it has lost its newest records in a recovery")
	}
	return nil
}

// afterSave returns the first millisecond after the cursor was saved. The consumer has processed no record from then on.
func (r *recordReader) afterSave() time.Time {
	return time.UnixMilli(proto.Timestamp(r.version).Physical() + 1)
}

// resyncRecords moves the cursor before the oldest record that the consumer has not processed. It has processed those that
// are older than the cursor, up to its position.
func (r *recordReader) resyncRecords(ctx context.Context, gap error) error {
	last, _, _, err := parseRecordCursor(r.position)
	if err != nil {
		return err
	}
	before, err := r.c.Changes(ctx, r.target, ChangesOptions{})
	if err != nil {
		return err
	}
	younger, head, err := r.c.seek(ctx, r.stream, r.afterSave(), true)
	switch {
	case err != nil:
		return err
	case !head.Exists:
		return r.resync(ctx, fmt.Appendf(nil, "0/@%x", before.Token), gap)
	}
	return r.resync(ctx, recordPosition(max(head.FloorSeq, min(younger, last+1))-1, head), gap)
}

// recheck makes the consumer read again if its tenant may have been replaced since it has read a batch. The restored
// cursor may have the version that the consumer expects, although the restored stream lacks the batch.
func (r *recordReader) recheck(ctx context.Context, read Head, readAt time.Time) error {
	if r.now().Sub(readAt) < recheckAfter {
		return nil
	}
	head, err := r.c.Head(ctx, r.stream)
	if err == nil && head.Exists && !bytes.Equal(head.Epoch, read.Epoch) {
		return errStartOver
	}
	return err
}

// checkPosition does not mind records that were truncated, because the consumer is about to begin anew.
func (r *recordReader) checkPosition(ctx context.Context, position []byte) error {
	_, epoch, _, err := parseRecordCursor(position)
	if err != nil || epoch == "" {
		return err
	}
	head, err := r.c.Head(ctx, r.stream)
	if err == nil && epoch != hex.EncodeToString(head.Epoch) {
		return gapError("the cursor is gone, and the stream was deleted or restored")
	}
	return err
}

// await waits until the stream may have new records.
func (r *recordReader) await(ctx context.Context) error {
	o := ChangesOptions{WatchOptions: WatchOptions{Token: r.token, KeysOnly: true}, Limit: 1}
	if r.token != nil {
		o.Wait = consumeWait
	}
	b, err := r.c.Changes(ctx, r.target, o)
	if r.token = b.Token; len(b.Changes) > 0 {
		r.token = nil // the reads catch up, and the next wait begins after them
	}
	if isGap(cursorError(err)) {
		return errStartOver
	}
	return err
}

func appendsOf(stream string, records []Record) []Change {
	changes := make([]Change, len(records))
	for i, rec := range records {
		changes[i] = Change{Kind: ChangeAppend, Version: rec.Version, Stream: stream, Record: rec}
	}
	return changes
}

// checkFirstRecord fails if the first record since the token has been truncated, or if that is no longer known. The floor
// alone does not tell, because the numbers of a new stream may continue after those of a deleted one.
func (c *Client) checkFirstRecord(ctx context.Context, stream string, token []byte, floor uint64) error {
	for {
		b, err := c.Changes(ctx, Stream(stream), ChangesOptions{WatchOptions: WatchOptions{Token: token, KeysOnly: true}, Limit: 1})
		if isGap(cursorError(err)) || len(b.Changes) > 0 && b.Changes[0].Truncated {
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

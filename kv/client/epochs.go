package client

import (
	"bytes"
	"errors"
	"math"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ErrBranched is passed to ConsumeOptions.Warn when a consumer continues after a promotion, a recovery or a restore. Its cursor and
// its writes have gone back together, but its effects outside the store have not.
var ErrBranched = errors.New("the tenant's history has branched, so changes that were delivered may be lost, and new records may have their numbers")

// InEpoch returns a client for which the numbers of a stream are those of one Head.Epoch. Use it for a number that you have kept,
// because a promotion, a recovery or a restore may have given it to another record:
//
//	c.InEpoch(stream, page.Head.Epoch).Redact(ctx, stream, seq)
//
// If the stream has another epoch, these calls on it fail with *rpcerr.StreamConflictError: Read, Records, Latest, HistoryPage,
// History, Append, Replace, Redact, Truncate, DeleteStream, Edit, Recall, Annotate and MarkRead. An empty epoch is no condition. The
// result shares the connections of c, and need not be closed.
func (c *Client) InEpoch(stream string, epoch []byte) *Client {
	bound := *c
	bound.sharesPool, bound.epoch = true, &streamEpoch{stream, bytes.Clone(epoch)}
	return &bound
}

// streamEpoch has the arguments of InEpoch.
type streamEpoch struct {
	stream string
	epoch  []byte
}

// of returns the epoch that a call on a stream expects. given is the call's own option. e may be nil.
func (e *streamEpoch) of(stream string, given []byte) []byte {
	if e == nil || e.stream != stream || len(given) > 0 {
		return given
	}
	return e.epoch
}

// callStart is what the client knew when the application made a call. By it, a node tells whether the call's numbers may be from
// before a promotion, a recovery or a replacement.
type callStart struct {
	at         time.Time // on the machine's clock
	generation uint64
}

func (c *Client) generation() uint64 { return c.pool.primaries.of(c.opts.Credential).generation }

func (c *Client) startCall() callStart { return callStart{c.clock.localNow(), c.generation()} }

// stamp adds the start of a call to its request id, before each attempt. An id that the call has not made may be that of an earlier
// call, whose age is unknown.
func (c *Client) stamp(op call, state *callState) {
	id := op.request.GetRequestId()
	if id == nil {
		return
	}
	if id.CallMs = 0; state.generatedID {
		id.CallMs = uint32(1 + min(max(c.clock.localNow().Sub(op.start.at).Milliseconds(), 0), math.MaxInt32))
	}
	id.Generation = op.start.generation
}

// pagesEpoch is the epoch of the pages that an iteration has read.
type pagesEpoch []byte

// check fails if a page does not continue the earlier ones. A stream that was deleted only ends the iteration.
func (e *pagesEpoch) check(stream string, h Head) error {
	if len(*e) > 0 && h.Exists && !bytes.Equal(*e, h.Epoch) {
		return &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Stream: []byte(stream), LastSeq: h.LastSeq, Epoch: h.Epoch,
			Reason: "the stream has got another epoch between two pages; read it again"}}
	}
	*e = h.Epoch
	return nil
}

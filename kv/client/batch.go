package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// BatchAppendOptions of a BatchAppend.
type BatchAppendOptions struct {
	RequestID RequestID // zero: a new one
}

// AppendOutcome is the result of one append of a BatchAppend: what Client.Append would return for it.
type AppendOutcome struct {
	Appended
	Err error
}

// BatchAppend appends to up to 10,000 different streams, with 10,000 records and 4 MiB together. Each append succeeds
// or fails by itself; Commit appends to all streams or none. Only the appends that still may succeed are retried.
//
// There is always one outcome for each append, in their order. The error is nil if all have succeeded. Otherwise it
// wraps the error of one failed append, preferring an append whose outcome is unknown.
func (c *Client) BatchAppend(
	ctx context.Context, appends []Append, o BatchAppendOptions,
) ([]AppendOutcome, error) {
	if len(appends) == 0 {
		return nil, nil
	}
	outcomes, b := make([]AppendOutcome, len(appends)), &batch{c: c, id: requestID(o.RequestID)}
	for i, a := range appends {
		b.open = append(b.open, &batchItem{AppendOutcome: &outcomes[i], request: a.request()})
	}
	err := c.do(ctx, call{name: "batch append", key: routeOfStream(appends[0].Stream), writes: true,
		sent: &vipkvpb.BatchAppendRequest{RequestId: b.id}, invoke: b.attempt})
	for _, i := range b.open {
		i.unknown = i.unknown && isAmbiguous(err) // do knows whether the attempts were sent
		i.fail(cmp.Or(i.Err, err))
	}
	failed, example := 0, 0
	for i := range outcomes {
		if err := outcomes[i].Err; err != nil {
			if failed++; failed == 1 || isAmbiguous(err) {
				example = i
			}
		}
	}
	if failed == 0 {
		return outcomes, nil
	}
	return outcomes, fmt.Errorf("%d of %d appends did not succeed, such as that to %q: %w",
		failed, len(appends), appends[example].Stream, outcomes[example].Err)
}

// batch is the state of a BatchAppend across its attempts.
type batch struct {
	c    *Client
	id   *vipkvpb.RequestId
	open []*batchItem // the appends for the next attempt
}

// batchItem is the state of one append. An append is open until it has a final outcome.
type batchItem struct {
	*AppendOutcome
	request *vipkvpb.AppendRequest
	unknown bool // an attempt may have been executed (I2)
}

// attempt sends the open appends. If some stay open, it returns the most urgent of their errors, from which Client.do
// decides about the next attempt.
func (b *batch) attempt(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
	req := &vipkvpb.BatchAppendRequest{RequestId: b.id}
	if deadline, ok := ctx.Deadline(); ok { // a quarter of the time is for the network
		left := min(deadline.Sub(b.c.opts.World.Now()), time.Hour)
		req.TimeoutMs = uint32(max(1, left.Milliseconds()*3/4))
	}
	for _, i := range b.open {
		req.Appends = append(req.Appends, i.request)
	}
	res, err := vipkvpb.NewStreamsClient(conn).BatchAppend(ctx, req, opts...)
	if n := len(res.GetOutcomes()); err == nil && n != len(b.open) {
		err = fmt.Errorf("the answer has %d outcomes for %d appends", n, len(b.open))
	}
	if err != nil {
		unknown := classify(rpcerr.Decode(err)).unknown
		for _, i := range b.open {
			i.unknown = i.unknown || unknown
		}
		return err
	}
	sent := b.open
	b.open = nil
	for n, i := range sent {
		if i.answer(res.Outcomes[n]) {
			continue
		}
		if b.open = append(b.open, i); err == nil || urgency(i.Err) > urgency(err) {
			err = i.Err
		}
	}
	return err
}

// answer records the outcome of an attempt, and reports whether it is final.
func (i *batchItem) answer(o *vipkvpb.AppendOutcome) (final bool) {
	if o.Appended != nil {
		*i.AppendOutcome = AppendOutcome{Appended: appended(o.Appended)}
		return true
	}
	if i.Err = rpcerr.FromDetail(o.Error); i.Err == nil {
		i.Err = rpcerr.Ambiguous("this version of the client does not know the node's error")
	}
	i.unknown = i.unknown || isAmbiguous(i.Err)
	if final = urgency(i.Err) == 0; final {
		i.fail(i.Err)
	}
	return final
}

// fail sets the error for the caller (I2).
func (i *batchItem) fail(err error) {
	if i.Err = err; i.unknown && !isAmbiguous(err) && !rpcerr.Settles(err, i.request) {
		i.Err = fmt.Errorf("%w: %w", rpcerr.Ambiguous("an earlier attempt got no answer"), err)
	}
}

// urgency ranks the error of an append. The error with the highest rank decides how Client.do retries the batch. The
// rank is 0 if a retry cannot help.
func urgency(err error) int {
	var outside *rpcerr.RequestOutsideWindowError
	var full *rpcerr.TailFullError
	switch {
	case isAmbiguous(err):
		return 4 // from now on, Client.do must not replace the request id (I1)
	case errors.As(err, &full):
		return 1 // lowest: its long pause must not delay the other appends
	case rpcerr.RetryOf(err) != rpcerr.Final:
		return 3
	case errors.As(err, &outside) && !outside.ClientId:
		return 2
	}
	return 0
}

func isAmbiguous(err error) bool {
	var ambiguous *rpcerr.AmbiguousError
	return errors.As(err, &ambiguous)
}

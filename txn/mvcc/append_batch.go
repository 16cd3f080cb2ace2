package mvcc

import (
	"cmp"
	"errors"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (c *Command) batchAppend(r *vipkvpb.BatchAppendRequest) error {
	if len(r.Appends) == 0 {
		return rpcerr.Invalid("appends", "must not be empty")
	}
	size, err := validAppends(r.Appends, MaxAppendRecords)
	if err != nil {
		return err
	}
	if size > maxRequestBytes {
		return rpcerr.TooLarge("request", size, maxRequestBytes)
	}
	if c.Price = priceAppends(r.Appends); c.Price > maxBatchBytes {
		return rpcerr.TooLarge("stored size of the appends", c.Price, maxBatchBytes)
	}
	c.Kind, c.OneRange, c.Written, c.RequestID = KindWrite, true, r, &r.RequestId
	c.addAppends(r.Appends)
	c.run = func(e *eval) (gproto.Message, error) { return e.batchAppend(r) }
	return cmp.Or(validWithoutIDs(r.Appends), validRequestID(r.RequestId))
}

// batchAppend carries out the appends of a batch whose streams all have their tails in this range. A stream that a
// transaction has locked must not delay the other streams, so its append gets the outcome Throttled. Only a batch of
// one append waits for the intent.
func (e *eval) batchAppend(r *vipkvpb.BatchAppendRequest) (*vipkvpb.BatchAppendResponse, error) {
	if err := e.checkIssued(r.RequestId); err != nil {
		return nil, err
	}
	resp := &vipkvpb.BatchAppendResponse{Outcomes: make([]*vipkvpb.AppendOutcome, len(r.Appends))}
	for i, add := range WithID(r.Appends, r.RequestId) {
		appended, err := e.appendOrNothing(add)
		if err == nil {
			resp.Outcomes[i] = &vipkvpb.AppendOutcome{Appended: appended}
			continue
		}
		var locked *LockedError
		if errors.As(err, &locked) && len(r.Appends) > 1 {
			err = rpcerr.Throttled("a transaction has locked the stream", 0)
		}
		var refusal rpcerr.Error
		if !errors.As(err, &refusal) || rpcerr.RetryOf(err) == rpcerr.Elsewhere {
			return nil, err
		}
		if conflict, ok := refusal.(*rpcerr.StreamConflictError); ok {
			conflict.Stream = nil // keeps the answer small
		}
		resp.Outcomes[i] = &vipkvpb.AppendOutcome{Error: refusal.Detail()}
	}
	return resp, nil
}

// Detecting a conflict can require decrypting a large stored record, and the tenant is not charged for that work. Once
// a batch has decrypted conflictBytesMax bytes of conflicting records, its remaining appends are refused, and may be
// retried after conflictPauseMs.
const (
	conflictBytesMax = 1 << 20
	conflictPauseMs  = 100
)

// appendOrNothing carries out one append of a batch. If it fails, it adds nothing to the writes of the evaluation.
func (e *eval) appendOrNothing(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	if e.conflictBytes >= conflictBytesMax {
		return nil, &rpcerr.ThrottledError{Throttled: &vipkvpb.Throttled{
			Reason: "earlier appends conflict with large records", RetryAfterMs: conflictPauseMs}}
	}
	a, err := e.appenderWithWindow(r.Stream)
	if err != nil {
		return nil, err
	}
	if dup, err := a.check(r); err != nil || dup != nil {
		return dup, err
	}
	a.eval = &eval{Env: e.Env, it: e.it} // a separate batch, which is discarded on failure
	resp, err := a.write(r)
	if err == nil {
		e.batch.Append(&a.batch)
		e.delta += a.delta
	}
	return resp, err
}

// AfterAmbiguous returns the response for the caller if an earlier attempt of the command got no answer. That attempt
// may still take effect, so an append of a BatchAppend that was refused now may succeed after all. AfterAmbiguous
// replaces each such refusal by an AmbiguousError, unless the refusal proves that the earlier attempt fails too
// (rpcerr.ProvesNoEffect). The same holds for followers. Responses to other commands are returned unchanged.
func (c *Command) AfterAmbiguous(resp *Response) *Response {
	r, ok := c.Message.(*vipkvpb.BatchAppendRequest)
	if !ok && len(c.Followers) == 0 {
		return resp
	}
	out := *resp
	if out.FollowersInDoubt = len(c.Followers) > 0; !ok {
		return &out
	}
	unknown := &rpcerr.AmbiguousError{Ambiguous: &vipkvpb.Ambiguous{
		Reason: "an earlier attempt got no answer"}}
	outcomes := slices.Clone(AnswerOf[*vipkvpb.BatchAppendResponse](resp).GetOutcomes())
	for i, o := range outcomes {
		if o.Error != nil && !rpcerr.ProvesNoEffect(rpcerr.FromDetail(o.Error), r.Appends[i]) {
			outcomes[i] = &vipkvpb.AppendOutcome{Error: unknown.Detail()}
		}
	}
	out.Message = &vipkvpb.BatchAppendResponse{Outcomes: outcomes}
	return &out
}

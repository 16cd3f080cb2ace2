package client

import (
	"cmp"
	"errors"

	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/pipe"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CallID returns the id of the call that has failed with err, for `vipkv call show` and Client.Calls. It returns "" if the
// call was never sent. The error's text does not contain the id, so that equal failures have equal texts.
func CallID(err error) string {
	if e, ok := errors.AsType[identified](err); ok {
		return e.callID().String()
	}
	return ""
}

type identified interface {
	error
	callID() callinfo.ID
}

// callError is the error of a call that was sent. Programs may unwrap an error once to get its cause. So callError and
// joinedCallError take the place of the outermost wrapper, instead of adding one.
type callError struct {
	error
	id callinfo.ID
}

func (e *callError) callID() callinfo.ID { return e.id }
func (e *callError) Unwrap() error       { return cmp.Or(errors.Unwrap(e.error), e.error) }

type joinedCallError struct {
	callError
	causes []error
}

func (e *joinedCallError) Unwrap() []error { return e.causes }

// withCallID returns a result of fmt.Errorf with the id, unless that is 0.
func withCallID(err error, id callinfo.ID) error {
	if id == 0 {
		return err
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return &joinedCallError{callError{err, id}, joined.Unwrap()}
	}
	return &callError{err, id}
}

// ensureID returns the id of the call, and chooses one if it has none yet.
func (s *callState) ensureID(op call) callinfo.ID {
	if s.id != 0 {
		return s.id
	}
	var request *vipkvpb.RequestId
	if op.request != nil {
		request = op.request.GetRequestId()
	}
	s.id = callinfo.NewID(request)
	return s.id
}

// describeAttempt returns what the node is told about the attempt that begins now.
func (c *Client) describeAttempt(op call, state *callState) (info pipe.Info) {
	if elapsed := c.opts.World.Now().Sub(state.called); state.attempts > 0 || elapsed >= callinfo.WaitMin {
		info.Attempt = callinfo.Attempt{ID: state.ensureID(op), Retries: state.attempts, Elapsed: elapsed}.String()
	}
	if c.opts.TraceParent != nil {
		info.TraceParent = callinfo.ParseTraceParent(c.opts.TraceParent(state.caller))
	}
	return info
}

// noteSent counts a failed attempt that may have reached a node, and adopts the id that the node has chosen.
func (s *callState) noteSent(op call, err error) {
	s.attempts++
	if id := callinfo.Attached(err); id != 0 {
		s.id = id
	}
	s.ensureID(op)
}

// identify adds the call's id to its final error.
func (s *callState) identify(err error) error {
	if s.attempts == 0 {
		return err
	}
	return withCallID(err, s.id)
}

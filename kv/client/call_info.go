package client

import (
	"errors"

	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/pipe"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CallID returns the id of the call that has failed with err, for `vipkv call show` and Client.Calls. It returns "" if the
// call was never sent. The error's text does not contain the id, so that equal failures have equal texts.
func CallID(err error) string {
	if e, ok := errors.AsType[*callError](err); ok {
		return e.id.String()
	}
	return ""
}

// callError is the error of a call that was sent.
type callError struct {
	error
	id callinfo.ID
}

func (e *callError) Unwrap() error { return e.error }

// withCallID returns err with the id, unless that is 0.
func withCallID(err error, id callinfo.ID) error {
	if id == 0 {
		return err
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

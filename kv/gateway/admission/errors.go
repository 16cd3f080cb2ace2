package admission

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// errorForCaller returns the error that the caller may see (I4). Operators see the whole text. For other callers, an
// rpcerr error is stripped of its wrapping context, and any other error gets a generic text, depending on its code (see
// genericText). The reason is that the original text could name other tenants' ranges or the addresses of nodes.
// Internal errors are logged.
func (c *Control) errorForCaller(s *Share, err error) error {
	if !s.call.Stream { // a stream reports errors from several goroutines
		s.cause = err
	}
	var typed rpcerr.Error
	switch {
	case s.Principal.Role().IsOperator(), errors.Is(err, DedicatedError{}):
		return rpcerr.Encode(err)
	case errors.As(err, &typed):
		if _, stale := typed.(*rpcerr.StaleEpochError); stale && s.Principal.Policy() != nil {
			// The bounds of its routes are keys that the caller's role may be unable to read.
			typed = &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
		}
		return c.encode(typed)
	}
	encoded := rpcerr.Encode(err)
	code := status.Code(encoded)
	text := genericText(code)
	if text == "" {
		return encoded
	}
	if code == codes.Internal || code == codes.Unknown {
		c.cfg.Logger.Error("a request failed", "method", s.call.Method, "call_id", s.callID().String(), "error", err)
	}
	return status.Error(code, text)
}

// genericText returns the generic text for errors with this code, or "" if their original text is safe to show.
func genericText(code codes.Code) string {
	switch code {
	case codes.Internal, codes.Unknown:
		return "internal error; the node's log has the cause"
	case codes.Unavailable, codes.Aborted, codes.ResourceExhausted:
		return "the node responsible for the request could not be reached in time"
	case codes.DeadlineExceeded:
		return "the request was not carried out in time"
	case codes.Canceled:
		return "the request was cancelled"
	}
	return ""
}

package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// verdict says what the error of an attempt means, and whether and how to retry.
type verdict struct {
	again     bool          // retry
	reroute   bool          // retry at once if there is a better endpoint
	fresh     bool          // the error brought new routes
	wait      time.Duration // shortest pause before the retry, as the server asked
	throttled bool          // the server is overloaded
	unknown   bool          // the write may have been executed
	settles   bool          // no earlier attempt took effect either: see rpcerr.Settles
	silent    bool          // the endpoint did not answer
	timeout   bool          // the attempt timed out
	broken    bool          // an internal or unknown error, or an untrusted server
}

// classify implements the rules for errors in doc.go.
func classify(err error) verdict {
	var e rpcerr.Error
	if errors.As(err, &e) {
		return classifyTyped(e)
	}
	if errors.Is(err, errClosed) {
		return verdict{}
	}
	var untrusted *untrustedError
	if errors.As(err, &untrusted) {
		return verdict{again: true, silent: true, broken: true}
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.Aborted:
		return verdict{again: true, unknown: true, silent: true}
	case codes.Canceled:
		return verdict{again: true, unknown: true}
	case codes.DeadlineExceeded:
		return verdict{again: true, unknown: true, silent: true, timeout: true}
	case codes.Unknown, codes.Internal, codes.DataLoss:
		return verdict{again: true, unknown: true, broken: true}
	case codes.ResourceExhausted:
		// A message exceeded gRPC's size limit. If it was the response, the write was executed.
		return verdict{unknown: true}
	case codes.InvalidArgument, codes.NotFound, codes.Unimplemented:
		return verdict{settles: true}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return verdict{unknown: true}
	}
	return verdict{}
}

func classifyTyped(e rpcerr.Error) verdict {
	switch rpcerr.RetryOf(e) {
	case rpcerr.Elsewhere:
		stale, _ := e.(*rpcerr.StaleEpochError)
		return verdict{again: true, reroute: true, fresh: stale != nil && len(stale.Ranges) > 0}
	case rpcerr.Later:
		_, throttled := e.(*rpcerr.ThrottledError)
		return verdict{again: true, wait: rpcerr.PauseOf(e), throttled: throttled}
	case rpcerr.Unknown:
		return verdict{again: true, unknown: true}
	}
	switch e.(type) {
	case *rpcerr.TooLargeError, *rpcerr.InvalidArgumentError:
		return verdict{settles: true}
	}
	// For the other errors, verdict.settles depends on the request. Client.judge sets it.
	return verdict{}
}

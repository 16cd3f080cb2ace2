package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// verdict classifies the error of an attempt, and says whether and how to retry.
type verdict struct {
	retry         bool          // another attempt may succeed
	reroute       bool          // retry at once if there is a better endpoint
	otherSite     bool          // the endpoint's cluster does not serve the tenant
	newRoutes     bool          // the error brought new routes
	wait          time.Duration // shortest pause before the retry, as the server asked
	shed          bool          // the server is overloaded
	maybeDone     bool          // the write may have been executed
	noEffect      bool          // the error proves that no attempt has taken effect or ever will
	noAnswer      bool          // the endpoint did not answer
	timeout       bool          // the attempt timed out
	likelyToRecur bool          // the error is retried, but counts towards recurringErrsMax
}

// classify returns the verdict for the error of an attempt. The package comment lists the errors that are retried.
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
		return verdict{retry: true, noAnswer: true, likelyToRecur: true}
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.Aborted:
		return verdict{retry: true, maybeDone: true, noAnswer: true}
	case codes.Canceled:
		return verdict{retry: true, maybeDone: true}
	case codes.DeadlineExceeded:
		return verdict{retry: true, maybeDone: true, noAnswer: true, timeout: true}
	case codes.Unknown, codes.Internal, codes.DataLoss:
		return verdict{retry: true, maybeDone: true, likelyToRecur: true}
	case codes.ResourceExhausted:
		// A message exceeded gRPC's size limit. If it was the response, the write was executed.
		return verdict{maybeDone: true}
	case codes.InvalidArgument:
		// Other codes prove nothing about an earlier attempt. For example, that attempt may have removed the object
		// that is now NotFound, or may have reached a newer node than the one that answers Unimplemented.
		return verdict{noEffect: true}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return verdict{maybeDone: true}
	}
	return verdict{}
}

// classifyTyped is classify for the errors of package rpcerr.
func classifyTyped(e rpcerr.Error) verdict {
	switch rpcerr.RetryOf(e) {
	case rpcerr.Elsewhere:
		stale, _ := e.(*rpcerr.StaleEpochError)
		return verdict{retry: true, reroute: true, newRoutes: stale != nil && len(stale.Ranges) > 0}
	case rpcerr.Later:
		return verdict{retry: true, wait: rpcerr.PauseOf(e), shed: rpcerr.IsOverloaded(e)}
	case rpcerr.Unknown:
		return verdict{retry: true, maybeDone: true}
	}
	switch e := e.(type) {
	case *rpcerr.NotPrimaryError: // with a generation, the call was not admitted
		return verdict{retry: true, maybeDone: e.GetGeneration() == 0}
	case *rpcerr.TooLargeError, *rpcerr.InvalidArgumentError:
		return verdict{noEffect: true}
	}
	// For the other errors, verdict.noEffect depends on the request. Client.handleError sets it.
	return verdict{}
}

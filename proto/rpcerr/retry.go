package rpcerr

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Retry says whether, where and when a request can be sent again after an error.
type Retry int

// The values of Retry. Elsewhere and Later imply that the failed attempt had no effect.
const (
	Final     Retry = iota // another attempt gets the same error
	Elsewhere              // send the request to another node, without a pause
	Later                  // send the request to the same node after a pause: see PauseOf
	Unknown                // the outcome is unknown; a retry with the same request id reveals it
)

// RetryOf classifies an error. It is the single place that decides how to retry after an Error of this package, a
// context error, or a connection failure.
func RetryOf(err error) Retry {
	var e Error
	if errors.As(err, &e) {
		return retryOfTyped(e)
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return Unknown
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.Aborted, codes.DeadlineExceeded, codes.Canceled:
		return Unknown
	}
	return Final
}

func retryOfTyped(e Error) Retry {
	switch e := e.(type) {
	case *NotLeaderError, *StaleEpochError:
		return Elsewhere
	case *ThrottledError, *TailFullError:
		return Later
	case *KeyUnavailableError:
		if !e.Revoked {
			return Later
		}
	case *AmbiguousError:
		return Unknown
	}
	return Final
}

// PauseOf returns the pause that the server asks for before another attempt, or 0 if it asks for none.
func PauseOf(err error) time.Duration {
	var throttled *ThrottledError
	var full *TailFullError
	switch {
	case errors.As(err, &throttled):
		return time.Duration(throttled.RetryAfterMs) * time.Millisecond
	case errors.As(err, &full):
		return time.Duration(full.RetryAfterMs) * time.Millisecond
	}
	return 0
}

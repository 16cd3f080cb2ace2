package rpcerr

import (
	"errors"
	"time"
)

const tooManyWatches = "the tenant has too many watches on this node"

// TooManyWatches makes the ThrottledError of a node that has no room for another of the tenant's watches or waiting calls.
func TooManyWatches() error { return Throttled(tooManyWatches, time.Second) }

// IsTooManyWatches reports whether err is that of TooManyWatches. Another node may have room.
func IsTooManyWatches(err error) bool {
	throttled, ok := errors.AsType[*ThrottledError](err)
	return ok && throttled.GetReason() == tooManyWatches
}

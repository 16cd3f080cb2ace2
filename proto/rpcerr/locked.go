package rpcerr

import (
	"errors"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Locked returns the ThrottledError for a call that must wait for the turns of other transactions.
func Locked(reason string) error {
	return &ThrottledError{&vipkvpb.Throttled{Reason: reason, RetryAfterMs: 10, Locked: true}}
}

// IsLocked reports whether a call was refused with Locked, and had no effect.
func IsLocked(err error) bool {
	throttled, ok := errors.AsType[*ThrottledError](err)
	_, unknown := errors.AsType[*AmbiguousError](err)
	return ok && !unknown && throttled.GetLocked()
}

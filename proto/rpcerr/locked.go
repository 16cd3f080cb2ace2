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

// turnDuration is the field by which all SDKs recognise TurnsExhausted.
const turnDuration = "turn.duration"

// TurnsExhausted refuses a turn to a transaction that has blocked other writers for too long. No SDK retries it.
func TurnsExhausted(reason string) error { return Invalid(turnDuration, reason) }

// IsTurnsExhausted reports whether err is or wraps an error of TurnsExhausted.
func IsTurnsExhausted(err error) bool {
	invalid, ok := errors.AsType[*InvalidArgumentError](err)
	return ok && invalid.GetField() == turnDuration
}

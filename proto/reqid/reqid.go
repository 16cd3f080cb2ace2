// Package reqid makes and parses request ids: UUIDs of version 7 (RFC 9562, section 5.7), which contain the time at
// which they were issued. A write is recorded together with its request id, so that a retry returns the original answer
// instead of writing again.
//
// The package is PURE: time and randomness come from the caller.
//
// The design is explained in ADR 0015.
package reqid

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Length of a request id in bytes.
const Length = 16

// By default, a request id is accepted if it was issued between now - WindowMillis and now + AheadMillis. The value of
// now is the cluster's time, which comes from its timestamp oracle.
//
// The outcome of a write is recorded in the MVCC version that the write created. So an old version must be kept for as
// long as a retry of that write can be accepted. HistoryMillis is the default time for which old versions are kept.
const (
	WindowMillis  = 10 * 60 * 1000
	AheadMillis   = 1000
	HistoryMillis = 15 * 60 * 1000
)

// Window bounds the issue times of accepted ids. An id may be at most AgeMillis old, and may lie at most AheadMillis in
// the future.
type Window struct{ AgeMillis, AheadMillis int64 }

// WindowWithin returns the window for a cluster that keeps versions for historyMillis. The maximum age of an id is two
// thirds of the history, capped at WindowMillis. The maximum lead of an id over the cluster's time is a fifteenth of
// the history, capped at AheadMillis. The rest of historyMillis is a margin for commands in flight.
func WindowWithin(historyMillis int64) Window {
	return Window{min(WindowMillis, historyMillis*2/3), min(AheadMillis, historyMillis/15)}
}

// ID is a request id. Its first 48 bits are the milliseconds since 1970 at which it was issued, so ids sort by time.
type ID [Length]byte

const (
	maxMillis = 1<<48 - 1

	// The UUID's version and variant fields: the byte's offset, the field's bits in that byte, and the required value.
	versionAt, versionMask, version7 = 6, 0xF0, 0x70
	variantAt, variantMask, variant  = 8, 0xC0, 0x80
)

// New makes an id that was issued at ms, in milliseconds since 1970. The id's 74 random bits are taken from the
// parameter random. The time is clamped to the range that an id can hold.
func New(ms int64, random [Length]byte) ID {
	var head [8]byte
	binary.BigEndian.PutUint64(head[:], uint64(min(max(ms, 0), maxMillis))<<16)
	id := ID(random)
	copy(id[:6], head[:6])
	id[versionAt] = id[versionAt]&^versionMask | version7
	id[variantAt] = id[variantAt]&^variantMask | variant
	return id
}

// Parse parses the id of a request. It fails with *rpcerr.InvalidArgumentError unless b is a UUID of version 7.
func Parse(b []byte) (ID, error) {
	if len(b) != Length {
		return ID{}, malformed(fmt.Sprintf("has %d bytes", len(b)))
	}
	if b[versionAt]&versionMask != version7 || b[variantAt]&variantMask != variant {
		return ID{}, malformed(fmt.Sprintf("%x has the wrong UUID version or variant", b))
	}
	return ID(b), nil
}

func malformed(problem string) error {
	const want = "it must be a UUID of version 7, as 16 bytes, or be left out"
	return rpcerr.Invalid("request_id.id", problem+"; "+want)
}

// Millis returns the time at which the id was issued, in milliseconds since 1970.
func (id ID) Millis() int64 { return int64(binary.BigEndian.Uint64(id[:8]) >> 16) }

// Check returns a *rpcerr.RequestOutsideWindowError if the id's issue time lies outside the default window around
// nowMs. nowMs is the cluster's time, in milliseconds since 1970.
func (id ID) Check(nowMs int64) error {
	return WindowWithin(HistoryMillis).Check(id.Millis(), nowMs)
}

// CheckClientID is like ID.Check, but checks the time of a client id. A client id is the id that an application
// attaches to a stream record to prevent duplicates. madeMs is the time at which the client id was created. The error
// has ClientId set.
func CheckClientID(madeMs, nowMs int64) error {
	err := WindowWithin(HistoryMillis).Check(madeMs, nowMs)
	var outside *rpcerr.RequestOutsideWindowError
	if errors.As(err, &outside) {
		outside.ClientId = true
	}
	return err
}

// Check is like ID.Check, but uses the window w. issuedMs is the time at which the id was issued.
func (w Window) Check(issuedMs, nowMs int64) error {
	if issuedMs >= nowMs-w.AgeMillis && issuedMs <= nowMs+w.AheadMillis {
		return nil
	}
	return w.outsideError(issuedMs, nowMs)
}

// OutsideWindow builds the error for an id that is too old. issuedMs is the id's issue time, nowMs is the cluster's
// time, and ageMaxMs is the maximum age of an id.
func OutsideWindow(issuedMs, nowMs, ageMaxMs int64) error {
	return Window{ageMaxMs, AheadMillis}.outsideError(issuedMs, nowMs)
}

func (w Window) outsideError(issuedMs, nowMs int64) error {
	return &rpcerr.RequestOutsideWindowError{RequestOutsideWindow: &vipkvpb.RequestOutsideWindow{
		NowMs: nowMs, IssuedMs: issuedMs, AgeMaxMs: w.AgeMillis, AheadMaxMs: w.AheadMillis,
	}}
}

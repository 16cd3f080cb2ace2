package branch

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Condition is what a write expects of a stream's head. A gateway passes it to the range in place of the client's expect_epoch.
// It keeps the client's bytes, because a retry must have the same digest in each branch.
type Condition struct {
	Epoch  []byte // as the client has sent it; empty: any
	ID     uint64 // of the present branch
	Before uint64 // if not 0, the stream's newest append must be older than this timestamp
}

// An encoded Condition is its epoch, optionally followed by suffixTag, ID and Before.
const (
	suffixTag   = 0xB1
	suffixBytes = 1 + 8 + 8
)

// Encode returns the value for expect_epoch.
func (c Condition) Encode() []byte {
	if c.Before == 0 && (c.ID == 0 || len(c.Epoch) == 0) {
		return c.Epoch
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append(slices.Clip(c.Epoch), suffixTag), c.ID), c.Before)
}

// ParseCondition is the inverse of Encode. For other bytes, the result is not Valid.
func ParseCondition(b []byte) Condition {
	n := len(b) - suffixBytes
	if n < 0 || b[n] != suffixTag {
		return Condition{Epoch: b}
	}
	return Condition{b[:n], binary.BigEndian.Uint64(b[n+1:]), binary.BigEndian.Uint64(b[n+9:])}
}

// Valid reports whether the epoch is empty or has the right length.
func (c Condition) Valid() bool { return len(c.Epoch) == 0 || len(c.Epoch) == EpochBytes }

// Accepts reports whether a stored epoch is the expected one.
func (c Condition) Accepts(stored []byte) bool {
	return len(c.Epoch) == 0 || bytes.Equal(Branch{ID: c.ID}.Epoch(c.Epoch), stored) // Epoch is its own inverse
}

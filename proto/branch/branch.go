// Package branch tells apart the branches of a tenant's history. A promotion, a recovery or a replacement begins a branch, in
// which new records may get the numbers of lost ones.
//
// Clients see each stream's stored epoch combined with the id of the branch. So one write to the tenant's record changes the
// epochs of all its streams, and the streams still recognise the ids of the records that have survived.
//
// The package is PURE. The design is explained in ADR 0097.
package branch

import (
	"bytes"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// EpochBytes is the length of a stream's epoch.
	EpochBytes = 16
	// streamBytes is the length of the first part of an epoch, which is the same in all branches.
	streamBytes = 8
	// unknownAgeMillis is the assumed age of a call that does not prove its own. It is six times the SDKs' default timeout.
	unknownAgeMillis = 60_000
)

// Lost is the reason for refusing a call that may be from an earlier branch.
const Lost = "a promotion, recovery or replacement may have given the number to another record; " +
	"read the stream again, and give its epoch or wait a minute and make a new call"

// Branch is the present branch of a tenant's history. The zero value is the first one.
type Branch struct {
	ID uint64 // random; 0: clients see the stored epochs
	// At is a timestamp. The records that were appended before it have the same numbers in all earlier branches. It is 0 after a
	// replacement, where that is not known of any record.
	At      uint64
	BeganMs int64 // by the cluster's time, which timestamps may be ahead of
	// Generation is the one that the tenant got in its last promotion, or 0. Promoted is true if that has begun this branch.
	Generation uint64
	Promoted   bool
}

// Epoch returns the epoch that clients see for a stored one. It does not modify stored.
func (b Branch) Epoch(stored []byte) []byte {
	if b.ID == 0 || len(stored) != EpochBytes {
		return stored
	}
	return binary.BigEndian.AppendUint64(stored[:streamBytes:streamBytes], binary.BigEndian.Uint64(stored[streamBytes:])^b.ID)
}

// SameStream reports whether two epochs differ at most in their branch.
func SameStream(a, b []byte) bool {
	return len(a) == EpochBytes && len(b) == EpochBytes && bytes.Equal(a[:streamBytes], b[:streamBytes])
}

// Follows reports whether the branch began after a request id was issued. It is false for a missing or malformed id.
func (b Branch) Follows(id *vipkvpb.RequestId) bool {
	return b.BeganMs != 0 && issuedBefore(id, b.BeganMs)
}

func issuedBefore(id *vipkvpb.RequestId, ms int64) bool {
	if id == nil {
		return false
	}
	parsed, err := reqid.Parse(id.Id)
	return err == nil && parsed.Millis() < ms
}

// Doubts reports whether a call may have begun in an earlier branch. id may be nil. generation is the one in the tenant's
// answers, and 0 if it is unpaired. No other cluster's clock can dispel a doubt.
func (b Branch) Doubts(id *vipkvpb.RequestId, generation uint64, nowMs int64) bool {
	known, ageMs := id.GetGeneration(), int64(id.GetCallMs())-1
	switch {
	case b.BeganMs == 0:
		return false
	case 0 < known && known < b.Generation && b.Generation <= generation: // the refusal tells the client the generation
		return true
	case b.Promoted && known >= b.Generation && ageMs >= 0:
		return false
	case ageMs < 0: // its minute counts back from its first attempt, so that no retry outlasts the doubt
		return nowMs < b.BeganMs+unknownAgeMillis || issuedBefore(id, b.BeganMs+unknownAgeMillis)
	case b.Promoted: // connections outlast a promotion, so the attempt may have been delayed in the network
		ageMs += unknownAgeMillis
	}
	return nowMs-ageMs < b.BeganMs || b.Follows(id)
}

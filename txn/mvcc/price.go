package mvcc

import (
	"bytes"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// versionOverhead is the approximate size of a stored version without its key and value.
const versionOverhead = 80

// appendSlackBytes is how far the stored size of an Append may exceed twice the size of its records. A larger Append is
// refused. The key of each stored record repeats the stream's name, so small records can take much more space than they
// do in the request.
const appendSlackBytes = 2 << 20

const (
	// appendRatioMax limits the bytes that the records of an Append write, as a multiple of the bytes that were sent.
	// Only empty records in a stream with a long name exceed it.
	appendRatioMax = 32
	recordFraming  = 4 // bytes of a record in a request, excluding its client id and body
)

// conditionOverhead is the approximate memory of a condition while its command waits: 100 bytes for the message, the
// rest for the latch.
const conditionOverhead = 450

// unchangedPrice is the price of one span in CommitRequest.Unchanged. Checking a span may read many keys. The price is
// high so that only a few such commands are evaluated for one log entry.
const unchangedPrice = 64 << 10

// The prices of a key that a command has read in a span, and of one that it has deleted there.
const (
	visitPrice    = 256
	deletionPrice = 1 << 10
)

// Visited returns the price of the keys that the last evaluation has met in spans (Command.Guess), even if it has failed.
func (env *Env) Visited() int { return env.own.visited }

func priceConditions(r *vipkvpb.CommitRequest) int {
	n := 0
	for _, c := range r.Conditions {
		n += len(c.Key) + conditionOverhead
	}
	for _, u := range r.Unchanged {
		n += len(u.Start) + len(u.End) + unchangedPrice
	}
	return n
}

func priceMutations(r *vipkvpb.CommitRequest) int {
	n := priceAppends(r.Appends)
	for _, m := range r.Mutations {
		n += len(m.Key) + len(m.Value) + versionOverhead
		if m.Number != nil {
			n += numberBytes
		}
	}
	return n
}

func priceAppend(r *vipkvpb.AppendRequest) int {
	n := (len(r.Stream) + bytes.Count(r.Stream, []byte{0}) + versionOverhead) * len(r.Records)
	for _, rec := range r.Records {
		n += len(rec.GetClientId()) + labelBytes(rec) + len(rec.GetBody())
	}
	return n
}

// priceAppends is the price of appends to several streams. It includes replacing the head of each stream.
func priceAppends(appends []*vipkvpb.AppendRequest) int {
	n := 0
	for _, r := range appends {
		n += priceAppend(r) + 2*(len(r.Stream)+bytes.Count(r.Stream, []byte{0})+versionOverhead)
	}
	return n
}

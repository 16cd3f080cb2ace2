package mvcc

import (
	"bytes"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// IsWhole is false for the answer to a BatchAppend of which some appends have failed, and true for any other answer.
func IsWhole(answer any) bool {
	batch, _ := answer.(*vipkvpb.BatchAppendResponse)
	return !slices.ContainsFunc(batch.GetOutcomes(), func(o *vipkvpb.AppendOutcome) bool { return o.Appended == nil })
}

// MayFollow reports whether c can be the next of Command.Followers after previous. Both must be writes of the same tenant's
// clients, and write a common key, so that latches keep their order.
func (c *Command) MayFollow(previous *Command) bool {
	if c.Written == nil || previous.Written == nil || c.Tenant != previous.Tenant || c.Oversized || c.OwnEntry {
		return false
	}
	return slices.ContainsFunc(c.Spans, func(s Span) bool {
		i, found := slices.BinarySearchFunc(previous.Spans, s, Span.Compare)
		return s.Write && found && bytes.Equal(s.End, previous.Spans[i].End)
	})
}

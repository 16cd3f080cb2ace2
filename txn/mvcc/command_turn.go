package mvcc

import (
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ValidTurn checks a turn against the limits of a Commit.
func ValidTurn(owner []byte, t *vipkvpb.Turn) error {
	if err := validOwner("owner", owner); err != nil {
		return err
	}
	if n := len(t.GetReads()) + len(t.GetWrites()); n > maxCommitMutations {
		return rpcerr.TooLarge("number of keys in a turn", n, maxCommitMutations)
	}
	if n := len(t.GetScans()); n > maxUnchanged {
		return rpcerr.TooLarge("turn.scans", n, maxUnchanged)
	}
	bytes := 0
	for _, key := range slices.Concat(t.GetReads(), t.GetWrites()) {
		if err := validKey("key of a turn", key); err != nil {
			return err
		}
		bytes += len(key)
	}
	for _, s := range t.GetScans() {
		if n := max(len(s.GetStart()), len(s.GetEnd())); n > MaxKeyBytes+1 {
			return rpcerr.TooLarge("turn.scans", n, MaxKeyBytes)
		}
		if s == nil || len(s.End) > 0 && string(s.Start) >= string(s.End) {
			return rpcerr.Invalid("turn.scans", "needs a start before its end")
		}
		bytes += len(s.Start) + len(s.End)
	}
	if bytes > maxRequestBytes {
		return rpcerr.TooLarge("keys of a turn", bytes, maxRequestBytes)
	}
	return nil
}

func validOwner(field string, id []byte) error {
	if _, err := reqid.Parse(id); err != nil {
		return rpcerr.Invalid(field, "must be a UUID of version 7, as 16 bytes")
	}
	return nil
}

func (c *Command) turn(r *internalpb.TurnRequest) error {
	if err := ValidTurn(r.Owner, r.Part); err != nil {
		return err
	}
	c.Kind, c.OneRange, c.NeedsNoSealer = KindInMemory, true, true
	for _, key := range r.Part.GetWrites() {
		c.Spans = append(c.Spans, pointSpan(keys.Plain(c.Tenant, key), true))
	}
	for _, key := range r.Part.GetReads() {
		c.Spans = append(c.Spans, pointSpan(keys.Plain(c.Tenant, key), false))
	}
	for _, s := range r.Part.GetScans() {
		start, end := plainSpan(c.Tenant, s.Start, s.End)
		c.Spans = append(c.Spans, Span{Start: start, End: end})
	}
	if len(c.Spans) == 0 {
		return rpcerr.Invalid("turn", "needs keys")
	}
	return nil
}

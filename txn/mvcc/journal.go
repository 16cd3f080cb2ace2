package mvcc

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file reads and changes the journal of a range, which has the write batches of paired tenants (keys.Journal).

// JournalRoundBytes bounds the entries of a round, unless all have one timestamp.
const JournalRoundBytes = 4 << 20

// parseStandby parses a request that moves the rows of paired tenants. It passes other requests to parseLoad.
func (c *Command) parseStandby() (err error) {
	switch r := c.Message.(type) {
	case *internalpb.RangeJournalRequest:
		err = c.journal(r)
	case *internalpb.JournalRowsRequest:
		err = c.storedRows(r)
	case *internalpb.PatchRequest:
		err = c.patch(r)
	default:
		return c.parseLoad()
	}
	if c.Tenant == proto.SystemTenant || c.Tenant >= keys.InternalTenant {
		return rpcerr.Invalid("tenant", "cannot be paired")
	}
	c.Raw, c.NeedsNoSealer = true, true
	return err
}

func (c *Command) journal(r *internalpb.RangeJournalRequest) error {
	byID := func(a, b *internalpb.JournalTenant) int { return cmp.Compare(a.Id, b.Id) }
	if len(r.Tenants) == 0 || !slices.IsSortedFunc(r.Tenants, byID) || bytes.Compare(r.Start, r.End) >= 0 {
		return rpcerr.Invalid("journal", "needs a span, and tenants in the order of their ids")
	}
	c.Kind, c.Spans, c.OneRange = KindJournal, []Span{{Start: r.Start, End: r.End}}, true
	return nil
}

// anchor is an iterator at the entries that a tenant has under one anchor.
type anchor struct {
	storage.Iter
	key    []byte
	tenant *internalpb.JournalTenant
	newest proto.Timestamp // of its first engine key
}

// time returns the timestamp in the key under the iterator, or 0 if the iterator is not valid or has left the anchor.
func (a *anchor) time(valid bool) proto.Timestamp {
	if valid {
		k, _ := a.Item()
		if key, ts, _ := keys.ParseJournal(k); bytes.Equal(key, a.key) {
			return ts
		}
	}
	return 0
}

// eachAnchor visits the anchors of a request's tenants in its span. Entries up to the timestamp after may be missing, and
// deleted ones among them may appear.
func eachAnchor(r storage.Reader, req *internalpb.RangeJournalRequest, after uint64, visit func(*anchor)) error {
	o := storage.IterOptions{MinTS: after + 1, MaxTS: uint64(keys.NewestVersion)}
	o.Lower, o.Upper = keys.JournalSpan(req.Start, req.End)
	it, err := r.NewIter(o)
	if err != nil {
		return err
	}
	a := &anchor{Iter: it}
	for next := o.Lower; it.SeekGE(next); next, _ = keys.JournalSpan(append(a.key, 0), nil) {
		k, _ := it.Item()
		key, newest, _ := keys.ParseJournal(k) // replicas store no other keys here
		a.key, a.newest = append(a.key[:0], key...), newest
		i, wanted := slices.BinarySearchFunc(req.Tenants, uint32(keys.TenantOf(key)),
			func(t *internalpb.JournalTenant, id uint32) int { return cmp.Compare(t.Id, id) })
		if wanted {
			a.tenant = req.Tenants[i]
			visit(a)
		}
	}
	return it.Close()
}

// ReadJournal answers a request with the operation READ, READ_STAGE or OLDEST.
func ReadJournal(r storage.Reader, req *internalpb.RangeJournalRequest) (*internalpb.JournalRoundResponse, error) {
	var staged proto.Timestamp
	if req.Op == internalpb.RangeJournalRequest_READ_STAGE {
		staged = keys.Staged
	}
	round, size := &internalpb.JournalRoundResponse{To: req.To}, 0
	after := slices.MinFunc(req.Tenants, func(a, b *internalpb.JournalTenant) int { return cmp.Compare(a.At, b.At) }).At
	err := eachAnchor(r, req, after, func(a *anchor) {
		from := proto.Timestamp(a.tenant.At) | staged
		if a.newest <= from {
			return
		}
		for ts := a.time(a.SeekLT(keys.Journal(a.key, from))); ts != 0 && ts <= proto.Timestamp(round.To)|staged; ts = a.time(a.Prev()) {
			entry := &internalpb.JournalEntry{Tenant: a.tenant.Id, At: uint64(keys.TimeOf(ts))}
			if round.Entries = append(round.Entries, entry); req.Op == internalpb.RangeJournalRequest_OLDEST {
				return
			}
			_, batch := a.Item()
			entry.Batch = bytes.Clone(batch)
			if size += len(batch); size > JournalRoundBytes+JournalRoundBytes/4 {
				size = BoundRound(round)
			}
		}
	})
	BoundRound(round)
	return round, err
}

// BoundRound sorts a round's entries, and lowers its end as far as JournalRoundBytes requires. It drops the entries after the
// end, and returns the size of the remaining batches.
func BoundRound(r *internalpb.JournalRoundResponse) (size int) {
	slices.SortFunc(r.Entries, func(a, b *internalpb.JournalEntry) int { return cmp.Compare(a.At, b.At) })
	for i, e := range r.Entries {
		if i > 0 && e.At > r.Entries[i-1].At && e.At <= r.To && size+len(e.Batch) > JournalRoundBytes {
			r.To, r.More = e.At-1, true
		}
		if e.At > r.To {
			r.Entries = slices.Delete(r.Entries, i, len(r.Entries))
			break
		}
		size += len(e.Batch)
	}
	return size
}

// TrimJournal returns the batch that deletes the entries up to each tenant's position, staged or not. For the operation OPEN
// it deletes all staged entries, and the others up to the step.
func TrimJournal(r storage.Reader, req *internalpb.RangeJournalRequest) ([]byte, error) {
	var b storage.Batch
	err := eachAnchor(r, req, req.After, func(a *anchor) {
		after, through := proto.Timestamp(req.After), min(proto.Timestamp(a.tenant.At), keys.NewestVersion)
		staged := through
		if req.Op == internalpb.RangeJournalRequest_OPEN {
			staged, through = keys.NewestVersion, proto.Timestamp(req.Step)
		}
		a.trim(&b, after|keys.Staged, staged|keys.Staged)
		a.trim(&b, after, through)
	})
	return b.Bytes(), err
}

// trim adds the deletion of the anchor's entries in (after, through] to b.
func (a *anchor) trim(b *storage.Batch, after, through proto.Timestamp) {
	if a.newest <= after {
		return
	}
	var few storage.Batch
	first := keys.Journal(a.key, through)
	for count, ok := 1, a.SeekGE(first); a.time(ok) > after; count, ok = count+1, a.Next() {
		if count == rangeDeleteMin {
			b.DeleteRange(first, keys.Journal(a.key, after))
			return
		}
		k, _ := a.Item()
		few.Delete(k)
	}
	b.Append(&few)
}

// StageEntries returns the batch that stores received entries at the first keys of their tenants.
func StageEntries(entries []*internalpb.JournalEntry) []byte {
	var b storage.Batch
	for _, e := range entries {
		b.Set(keys.Journal(keys.TenantPrefix(proto.TenantID(e.Tenant)), proto.Timestamp(e.At)|keys.Staged), e.Batch)
	}
	return b.Bytes()
}

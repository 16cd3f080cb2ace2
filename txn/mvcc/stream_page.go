package mvcc

import (
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pageBlockRecords is the number of a page's records that are allocated together.
const pageBlockRecords = 128

// pageReader fills the page of a Read. It makes a few large allocations instead of several for each record.
type pageReader struct {
	*eval
	keys             streamKeys
	it               storage.Iter
	limit, bytesLeft int
	records          []*vipkvpb.Record
	unused           []vipkvpb.Record // the rest of the last block
	more             bool             // a record has not fitted
}

// page adds the records of the span to the response until the page is full.
func (e *eval) page(s streamKeys, r *vipkvpb.ReadRequest, here seqSpan, resp *vipkvpb.ReadResponse) (err error) {
	empty := pageReader{eval: e, keys: s}
	empty.limit, empty.bytesLeft = pageLimits(r, defaultReadItems)
	empty.limit = int(min(uint64(empty.limit), here.hi-here.lo))
	lower, upper := keys.DataSpan(s.record(here.lo), s.record(here.hi))
	if empty.it, err = e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper}); err != nil {
		return fmt.Errorf("read records: %w", err)
	}
	p := empty
	if !r.Reverse {
		err = p.forwards(lower)
	} else {
		// An engine steps forwards several times faster than backwards, and sequence numbers are dense. So the page most
		// likely begins at a known record. If it turns out to have another size, it is read again from its end.
		first := here.hi - uint64(p.limit)
		if err = p.forwards(keys.Data(s.record(first))); err == nil && len(p.records) == p.limit {
			slices.Reverse(p.records)
			p.more = first > here.lo
		} else {
			p = empty
			err = p.backwards(upper)
		}
	}
	if closeErr := p.it.Close(); err == nil && closeErr != nil {
		err = fmt.Errorf("read records: %w", closeErr)
	}
	resp.Records, resp.More = p.records, p.more
	return err
}

// forwards adds the records from an engine key on.
func (p *pageReader) forwards(from []byte) error {
	for ok := p.it.SeekGE(from); ok; ok = p.it.NextPrefix() {
		if added, err := p.add(p.it.Item()); !added {
			return err
		}
	}
	return nil
}

// backwards adds the records before an engine key, the newest first.
func (p *pageReader) backwards(before []byte) error {
	var k, v []byte
	for ok := p.it.SeekLT(before); ok; {
		k, v, ok = takeNewest(p.it, k, v)
		if added, err := p.add(k, v); !added {
			return err
		}
	}
	return nil
}

// add adds the record in an engine key and value, unless the page ends before it.
func (p *pageReader) add(k, v []byte) (added bool, err error) {
	if len(v) > 0 && valueKind(v[0]) == kindTombstone {
		return false, nil // a concurrent purge; the caller notices the gap
	}
	if p.more = len(p.records) == p.limit; p.more {
		return false, nil
	}
	key, ts, err := keys.ParseData(k)
	if err != nil || len(key) != len(p.keys.prefix)+1+seqBytes {
		return false, rpcerr.Integrity("a record's key is malformed")
	}
	f, err := parseStored(ts, v)
	if err != nil {
		return false, err
	}
	if len(p.unused) == 0 {
		n := min(p.limit-len(p.records), pageBlockRecords)
		p.unused, p.records = make([]vipkvpb.Record, n), slices.Grow(p.records, n)
		p.expectItems = n
	}
	rec := &p.unused[0]
	if err := p.convertRecord(rec, key, &f, false); err != nil {
		return false, err
	}
	if p.bytesLeft -= recordBytes(rec); p.bytesLeft < 0 && len(p.records) > 0 {
		p.more = true
		return false, nil
	}
	p.records, p.unused = append(p.records, rec), p.unused[1:]
	p.expectItems = len(p.unused)
	return true, nil
}

// takeNewest copies the newest version of a record into k and v. It moves the iterator from the record's oldest version
// to that of the record before. ok is false if there is none.
func takeNewest(it storage.Iter, k, v []byte) (key, value []byte, ok bool) {
	key, value = it.Item()
	k, v = append(k[:0], key...), append(v[:0], value...)
	prefix := k[:keys.Split(k)]
	if ok = it.Prev(); !ok || !isVersionOf(it, prefix) || !it.SeekGE(prefix) {
		return k, v, ok
	}
	key, value = it.Item()
	k, v = append(k[:0], key...), append(v[:0], value...)
	return k, v, it.SeekLT(prefix)
}

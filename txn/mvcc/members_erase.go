package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The limits of one EraseSenderRequest, which holds the latch of its stream.
const (
	eraseRecordsMax = 256
	eraseVisitsMax  = 10_000
	eraseReadBytes  = 8 << 20
)

func (c *Command) eraseSender(r *internalpb.EraseSenderRequest) error {
	c.initWrite(r, nil, c.headKey(r.Stream))
	c.OwnEntry, c.Price = true, eraseRecordsMax*versionOverhead
	c.Route.Key = keys.StreamRecord(c.Tenant, r.Stream, r.FromSeq)
	c.run = func(e *eval) (gproto.Message, error) { return e.eraseSender(r) }
	return cmp.Or(validRecord(r.Stream, r.FromSeq), ValidUser("user", r.User))
}

// eraseSender visits the records that are stored, whether or not they are truncated or their stream is deleted.
func (e *eval) eraseSender(r *internalpb.EraseSenderRequest) (*internalpb.EraseSenderResponse, error) {
	s := streamKeys{keys.StreamPrefix(e.Tenant, r.Stream)}
	if err := e.checkInRange(s.record(r.FromSeq)); err != nil {
		return nil, err
	}
	resp := &internalpb.EraseSenderResponse{}
	if err := e.eraseRecords(s, r, resp); err != nil || resp.NextSeq != 0 {
		return resp, err
	}
	h, err := e.readHead(s)
	if err != nil {
		return nil, err
	}
	if m, err := e.findMember(s, r.User); err != nil {
		return nil, err
	} else if m == nil { // otherwise the user was added again, and the caller finds that in the index
		if err := e.eraseMember(s.ofUser(r.User, keys.OfMember), proto.Timestamp(r.ErasedAt)); err != nil {
			return nil, err
		}
	}
	return resp, e.noteEdit(s, h)
}

// eraseRecords redacts the user's records from r.FromSeq on, and removes their ids. It sets resp.NextSeq unless it has
// passed the stream's last record.
func (e *eval) eraseRecords(s streamKeys, r *internalpb.EraseSenderRequest, resp *internalpb.EraseSenderResponse) (err error) {
	end := e.seqsInRange(s).hi
	lower, upper := keys.DataSpan(s.record(r.FromSeq), s.record(end))
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return fmt.Errorf("read records: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	visits, readBytes := 0, 0
	for ok := it.SeekGE(lower); ok; ok = it.NextPrefix() {
		k, v := it.Item()
		f, err := parseItem(k, v)
		seq, seqErr := recordSeq(s, k)
		if err = cmp.Or(err, seqErr); err != nil {
			return err
		}
		if visits == eraseVisitsMax || readBytes >= eraseReadBytes || resp.Records == eraseRecordsMax {
			resp.NextSeq = seq
			return nil
		}
		if visits, readBytes = visits+1, readBytes+len(v); f.kind == kindTombstone {
			continue
		}
		rec, err := recordOf(&f)
		if err != nil {
			return err
		}
		if sender, _ := rec.id.parts(); string(sender) != r.User {
			continue
		}
		if r.ErasedAt != 0 && uint64(rec.appended) >= r.ErasedAt {
			resp.Kept = true
			continue
		}
		if f.ts >= e.Now {
			return errTimestampOrder(e.Now, f.ts)
		}
		rec.state, rec.id = recordRedacted, recordID{}
		if err := e.scrub(s.record(seq), &rec); err != nil {
			return err
		}
		h := header{kind: kindRecord, start: e.Now}
		e.set(keys.Version(s.record(seq), e.Now), rec.append(h.append(nil)))
		resp.Records++
	}
	if end != math.MaxUint64 {
		resp.NextSeq = end
	}
	return nil
}

// eraseMember replaces all versions of a former member by a tombstone that tells backups of the erasure. at is the time of
// the erasure, or 0 for the present.
func (e *eval) eraseMember(key []byte, at proto.Timestamp) error {
	lower, upper := keys.DataSpan(key, append(bytes.Clone(key), 0))
	err := e.each(lower, upper, func(k, v []byte) error {
		f, err := parseItem(k, v)
		if at != 0 {
			at = max(at, f.erasedAt())
		}
		e.drop(bytes.Clone(k), len(v))
		e.removes = true
		return err
	})
	h := header{kind: kindTombstone, start: e.Now}
	stored := append(h.append(nil), erasedMember...)
	if at != 0 {
		stored = binary.BigEndian.AppendUint64(stored, uint64(at))
	}
	e.set(keys.Version(key, e.Now), stored)
	return err
}

// erasedAt returns the time of the erasure that has left this version of a member, and 0 for any other version.
func (f *foundVersion) erasedAt() proto.Timestamp {
	switch original, erased := bytes.CutPrefix(f.rest, []byte(erasedMember)); {
	case f.kind != kindTombstone || !erased:
		return 0
	case len(original) == 8:
		return proto.Timestamp(binary.BigEndian.Uint64(original))
	}
	return f.ts
}

package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"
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
	eraseWriteBytes = 512 << 10
)

// traceStreamPrefix begins the names of the streams that hold nothing but the tombstones of NewTracePlan.
const traceStreamPrefix = "vipkv-erased/"

// NewTracePlan returns a plan that leaves the tombstone of an erased member for a user who has no stream. Backups and other copies
// of the tenant learn of the erasure from it. Watches do not show it (gate version.Outcomes). at is the time of the erasure.
func NewTracePlan(tenant proto.TenantID, user string, at uint64) *ErasePlan {
	stream := fmt.Appendf(nil, "%s%02x", traceStreamPrefix, byte(xxhash.Sum64String(user))) // erasures in one stream take turns
	return NewErasePlan(tenant, &internalpb.EraseSenderRequest{Stream: stream, User: user, FromSeq: 1, ErasedAt: at}, math.MaxInt)
}

func (c *Command) eraseSender(r *internalpb.EraseSenderRequest) error {
	c.initWrite(r, nil, c.headKey(r.Stream))
	c.Window, c.Route = keys.StreamPrefix(c.Tenant, r.Stream), eraseRoute(c.Tenant, r)
	if r.LeaseMs != 0 {
		c.run = func(e *eval) (gproto.Message, error) { return e.leaseForErasure(r) }
	} else {
		c.OwnEntry, c.Price = true, eraseRecordsMax*versionOverhead
		c.run = func(e *eval) (gproto.Message, error) { return e.eraseSender(r) }
	}
	return cmp.Or(validRecord(r.Stream, r.FromSeq), ValidUser("user", r.User))
}

func eraseRoute(tenant proto.TenantID, r *internalpb.EraseSenderRequest) Route {
	if r.LeaseMs != 0 {
		return Route{Key: keys.StreamTail(tenant, r.Stream)}
	}
	return Route{Key: keys.StreamRecord(tenant, r.Stream, r.FromSeq)}
}

func (e *eval) leaseForErasure(r *internalpb.EraseSenderRequest) (*internalpb.EraseSenderResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	a.h.noteRedaction(a.h.last)
	until, err := a.takeLease("", r.LeaseMs)
	return &internalpb.EraseSenderResponse{NextSeq: r.FromSeq, Until: uint64(until)}, err
}

// eraseSender visits the records that are stored, whether or not they are truncated or their stream is deleted. Each step
// that erases any shows in the head, by itself or through a lease (I13).
func (e *eval) eraseSender(r *internalpb.EraseSenderRequest) (*internalpb.EraseSenderResponse, error) {
	s := streamKeys{keys.StreamPrefix(e.Tenant, r.Stream)}
	if err := e.checkInRange(s.record(r.FromSeq)); err != nil {
		return nil, err
	}
	resp, inTail := &internalpb.EraseSenderResponse{}, e.checkTailInRange(s) == nil
	mayErase := inTail || !e.Users || uint64(e.Now) <= r.Until
	if err := e.eraseRecords(s, r, mayErase, resp); err != nil || resp.NextSeq != 0 && (!inTail || e.batch.SizeBytes() == 0) {
		return resp, err
	}
	a, err := e.newAppender(r.Stream)
	if err == nil && resp.NextSeq == 0 {
		var kept bool
		kept, err = e.eraseMember(s, r.User, proto.Timestamp(r.ErasedAt))
		if resp.Kept = resp.Kept || kept; err == nil {
			err = a.eraseState(r.User, proto.Timestamp(r.ErasedAt))
		}
	}
	if err != nil {
		return nil, err
	}
	a.h.noteRedaction(a.h.last)
	if resp.Records == 0 || cmp.Or(resp.NextSeq, a.h.last+1) <= a.h.savedSeq+1 {
		return resp, e.noteEdit(s, a.h)
	}
	// Open records may be losing their ids. A retry needs their hashes, so these move to an id block (I11).
	if err := a.loadWindow(); err != nil {
		return nil, err
	}
	a.h.edited = e.Now
	return resp, a.finish(nil, true)
}

// eraseRecords redacts the user's records from r.FromSeq on, removes their ids, and erases the user's annotations. It sets
// resp.NextSeq unless it has passed the stream's last record. If mayErase is false, it stops at the first record with any of
// these, and asks for a lease.
func (e *eval) eraseRecords(
	s streamKeys, r *internalpb.EraseSenderRequest, mayErase bool, resp *internalpb.EraseSenderResponse,
) (err error) {
	end := e.seqsInRange(s).hi
	lower, upper := keys.DataSpan(s.record(r.FromSeq), s.record(end))
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return fmt.Errorf("read records: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	visits, readBytes := 0, 0
	for ok := it.SeekGE(lower); ok; ok = s.nextRecordOrSummary(it) {
		k, v := it.Item()
		f, err := parseItem(k, v)
		seq, seqErr := recordSeq(s, k)
		if err = cmp.Or(err, seqErr); err != nil {
			return err
		}
		if inAnnotationSet(s.rowOf(k)) { // in the same step as its record
			if err := e.eraseAnnotation(s, seq, r, mayErase, resp); err != nil || resp.NeedsLease {
				return err
			}
			continue
		}
		if visits == eraseVisitsMax || readBytes >= eraseReadBytes || resp.Records == eraseRecordsMax || e.batch.SizeBytes() >= eraseWriteBytes {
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
		if spares(r, &rec) {
			resp.Kept = true
			continue
		}
		if !mayErase {
			resp.NextSeq, resp.NeedsLease = seq, true
			return nil
		}
		if f.ts >= e.Now {
			return errTimestampOrder(e.Now, f.ts)
		}
		if err := e.eraseRecord(s.record(seq), f.header, &rec, r); err != nil {
			return err
		}
		resp.Records++
	}
	if end != math.MaxUint64 {
		resp.NextSeq = end
	}
	return nil
}

// eraseRecord redacts a record, and removes its id with the sender. h and rec are from its newest version.
func (e *eval) eraseRecord(key []byte, h header, rec *storedRecord, r *internalpb.EraseSenderRequest) error {
	labels, err := e.labelsToKeep(h, key, rec, true)
	if err != nil {
		return err
	}
	kept := recordContent{labels: labels}
	if rec.state, rec.id = recordRedacted, (recordID{}); r.Repeated {
		rec.erasedBefore = r.ErasedAt
	}
	stored, err := e.appendRecord(nil, header{kind: kindRecord, start: e.Now}, key, rec, kept)
	if err == nil {
		err = e.scrub(key, rec, kept)
	}
	e.set(keys.Version(key, e.Now), stored)
	return err
}

// spares reports whether a record of the user was sent after the erasure.
func spares(r *internalpb.EraseSenderRequest, rec *storedRecord) bool {
	at := proto.Timestamp(r.ErasedAt)
	writtenBefore := rec.timeMs != 0 && rec.timeMs < r.OriginalBeforeMs
	return at != 0 && rec.appended >= at && !writtenBefore
}

// erasedBefore returns Record.ErasedBefore for a version of a record.
func erasedBefore(f *foundVersion) (*uint64, error) {
	rec, err := recordOf(f)
	if err != nil || rec.erasedBefore == 0 {
		return nil, err
	}
	return new(rec.erasedBefore), nil
}

// eraseAnnotation is eraseRecords for the user's annotation of one record.
func (e *eval) eraseAnnotation(
	s streamKeys, seq uint64, r *internalpb.EraseSenderRequest, mayErase bool, resp *internalpb.EraseSenderResponse,
) error {
	w := e.newAnnotationWrite(s, seq, r.User)
	err := w.readOld()
	if isDamage(err) && w.old.ts != 0 { // the record's summary then keeps the bytes of the value
		w.oldCost, err = annotationCost(r.User, []byte{0}), nil
	}
	switch {
	case err != nil || w.old.ts == 0 || w.old.erasesAnnotation():
		return err
	case r.ErasedAt != 0 && uint64(w.old.ts) >= r.ErasedAt:
		resp.Kept = true
	case !mayErase:
		resp.NextSeq, resp.NeedsLease = seq, true
	default:
		return w.erase()
	}
	return nil
}

// eraseMember replaces all versions of a former member, its cursor and its state by a tombstone that tells backups of the erasure. at
// is the time of the erasure, or 0 for the present.
//
// If the user was a member again since then, the versions stay below the tombstone, and kept is true. The erasure does not
// cover that membership, so backups still need its beginning and its end.
func (e *eval) eraseMember(s streamKeys, user string, at proto.Timestamp) (kept bool, err error) {
	if m, err := e.findMember(s, user); err != nil || m != nil {
		return false, err // a user who was added again stays, and the caller finds that in the index
	}
	key := s.ofUser(user, keys.OfMember)
	lower, upper := keys.DataSpan(key, s.ofUser(user, keys.OfMember+1))
	if at != 0 {
		var joined proto.Timestamp
		err = e.each(lower, upper, func(k, v []byte) error {
			f, err := parseItem(k, v)
			if at = max(at, f.erasedAt()); f.kind == kindPut {
				joined = max(joined, f.ts)
			}
			return err
		})
		kept = joined >= at
	}
	if err == nil && !kept {
		lower, upper = keys.DataSpan(key, s.ofUser(user, keys.OfState+1))
		err = e.each(lower, upper, func(k, v []byte) error {
			e.drop(bytes.Clone(k), len(v))
			e.removes = true
			return nil
		})
	}
	h := header{kind: kindTombstone, start: e.Now}
	stored := append(h.append(nil), erasedMember...)
	if at != 0 {
		stored = binary.BigEndian.AppendUint64(stored, uint64(at))
	}
	e.set(keys.Version(key, e.Now), stored)
	return kept, err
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

// ErasePlan drives some steps of the erasure of a user from one stream, with the leases that they need.
type ErasePlan struct {
	tenant      proto.TenantID
	next        *internalpb.EraseSenderRequest
	stepsLeft   int
	leaseMillis int64 // of the last lease, until a step has used it
	total       *internalpb.EraseSenderResponse
}

// NewErasePlan returns a plan that begins with req, and ends with the stream or after the given number of steps.
func NewErasePlan(tenant proto.TenantID, req *internalpb.EraseSenderRequest, steps int) *ErasePlan {
	return &ErasePlan{tenant: tenant, next: req, stepsLeft: steps, total: &internalpb.EraseSenderResponse{NextSeq: req.FromSeq}}
}

// Next returns the command to send; ok is false when the plan has ended.
func (p *ErasePlan) Next() (step Step, ok bool) {
	return Step{eraseRoute(p.tenant, p.next), Request{Tenant: p.tenant, Message: p.next}}, p.total.NextSeq != 0 && p.stepsLeft > 0
}

// Answer takes the response to the command that Next returned.
func (p *ErasePlan) Answer(resp *Response) (err error) {
	part := AnswerOf[*internalpb.EraseSenderResponse](resp)
	if part == nil {
		return errAnswer
	}
	p.total.NextSeq, p.total.Records, p.total.Kept = part.NextSeq, p.total.Records+part.Records, p.total.Kept || part.Kept
	p.next = gproto.CloneOf(p.next) // an earlier attempt of the command may still read its request
	switch p.next.FromSeq = part.NextSeq; {
	case part.NeedsLease:
		p.leaseMillis, err = nextLease(p.leaseMillis)
		p.next.LeaseMs = p.leaseMillis
	case part.Until != 0:
		p.next.LeaseMs, p.next.Until = 0, part.Until
	default:
		p.stepsLeft, p.leaseMillis = p.stepsLeft-1, 0
	}
	return err
}

// Response returns the sum of the steps so far, and the number of steps that are unused.
func (p *ErasePlan) Response() (total *internalpb.EraseSenderResponse, stepsLeft int) {
	return p.total, p.stepsLeft
}

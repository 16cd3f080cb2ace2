package mvcc

import (
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file describes the cell with a stream's latest page. The cell has consecutive records in the form in which they are
// sent, the newest first. A new record is added as it is stored, and the next read decrypts it. So a write needs no key for
// that, and pays next to nothing for a page that nobody reads again.
//
// If the read that has filled the cell asked for annotations, the records have them, and a change of one drops the cell. Such a
// cell serves all reads. One without annotations outlasts their changes, but serves only the reads that need none.

const (
	// A longer or larger page is not cached.
	pageCellRecordsMax, pageCellBytesMax = 128, 24 << 10
	pageHeaderBytes                      = 2*seqBytes + 1 + 1 + 4 + 1
)

// pageCell is the parsed value of a cell.
type pageCell struct {
	seqs seqSpan // of all its records
	keep int     // how many it should have
	// sealed has the newest records, the oldest of them first: each with its timestamp, its length and its stored value.
	encoded, sealed []byte
	sealedCount     int
	withSets        bool // see eval.withSets
}

func (p *pageCell) appendHeader(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(append(le.AppendUint64(le.AppendUint64(b, p.seqs.lo), p.seqs.hi), byte(p.keep), byte(p.sealedCount)), uint32(len(p.encoded)))
	if p.withSets {
		return append(b, 1)
	}
	return append(b, 0)
}

// parsePageCell returns a cell that aliases b.
func parsePageCell(b []byte) pageCell {
	le := binary.LittleEndian
	end := pageHeaderBytes + le.Uint32(b[2*seqBytes+2:])
	return pageCell{seqs: seqSpan{le.Uint64(b), le.Uint64(b[seqBytes:])}, keep: int(b[2*seqBytes]), sealedCount: int(b[2*seqBytes+1]),
		encoded: b[pageHeaderBytes:end], sealed: b[end:], withSets: b[pageHeaderBytes-1] != 0}
}

// PageCell returns the name of the page's cell on which a write of a replicated key can have an effect, or nil.
func PageCell(dst, key []byte) []byte {
	prefix, row, _ := splitStreamKey(key)
	if isRow(row, rowHead) || len(row) > 0 && row[0] == keys.PartRecords {
		return append(append(dst, prefix...), keys.PartRecords)
	}
	return nil
}

// UpdatePage follows a write of a key for which PageCell has returned the name of a cell. ts is 0 for an intent, and stored
// is nil for a deletion. The cell's value begins at value[at]. UpdatePage changes it in place, and returns nil if the cell
// must go.
func UpdatePage(value []byte, at int, key []byte, ts proto.Timestamp, stored []byte) []byte {
	p := parsePageCell(value[at:])
	_, row, _ := splitStreamKey(key)
	if isRow(row, rowHead) {
		if ts != 0 && stored != nil && hidesRecords(stored, p.seqs.lo) {
			return nil
		}
		return value
	}
	if inAnnotationSet(row) && (!p.withSets || decodeSeq(row[1:]) < p.seqs.lo) {
		return value
	}
	if len(row) != 1+seqBytes {
		return nil
	}
	switch seq := decodeSeq(row[1:]); {
	case seq < p.seqs.lo:
		return value
	case seq != p.seqs.hi, ts == 0, len(stored) == 0, valueKind(stored[0]) != kindRecord,
		p.sealedCount == p.keep, len(value)+len(stored) > pageCellBytesMax:
		return nil
	}
	p.seqs.hi, p.sealedCount = p.seqs.hi+1, p.sealedCount+1
	p.appendHeader(value[:at])
	value = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint64(value, uint64(ts)), uint16(len(stored)))
	return append(value, stored...)
}

// hidesRecords reports whether a stored head may make the records from a sequence number on unreadable.
func hidesRecords(stored []byte, from uint64) bool {
	var h headRow
	_, payload, err := parseVersion(stored)
	return err != nil || h.parse(payload) != nil || h.deleted || h.floor > from
}

// pageSpan returns the records of here that a full page has.
func pageSpan(r *vipkvpb.ReadRequest, here seqSpan) seqSpan {
	limit, _ := pageLimits(r, defaultReadItems)
	n := min(uint64(limit), here.hi-here.lo)
	if r.Reverse {
		return seqSpan{here.hi - n, here.hi}
	}
	return seqSpan{here.lo, here.lo + n}
}

// cachedPage is encodedPage without the store. It returns false if the cell lacks a part of the page.
func (e *eval) cachedPage(s streamKeys, r *vipkvpb.ReadRequest, here seqSpan, resp *vipkvpb.ReadResponse) (ok bool, err error) {
	name := append(e.rowKey(s), keys.PartRecords)
	value, want := e.Decrypted.Page(name), pageSpan(r, here)
	if value == nil {
		return false, nil
	}
	p := parsePageCell(value)
	if want.lo < max(p.seqs.lo, p.seqs.hi-min(p.seqs.hi, uint64(p.keep))) || want.hi > p.seqs.hi || e.withSets && !p.withSets {
		return false, nil
	}
	if p.sealedCount > 0 {
		if p, err = e.decryptNewest(s, p); err != nil {
			return false, err
		}
		e.Decrypted.KeepPage(name, e.pageRoom)
	}
	records, n := p.encoded, int(want.hi-want.lo)
	if want != p.seqs {
		_, records = codec.CutRecords(records, int(p.seqs.hi-want.hi))
		records, _ = codec.CutRecords(records, n)
	}
	if p.withSets && !e.withSets {
		records = codec.WithoutAnnotations(records)
	}
	if _, bytesLeft := pageLimits(r, defaultReadItems); len(records)+n*recordOverhead > bytesLeft {
		return false, nil
	}
	e.setEncodedPage(r, want, records, !r.Reverse, resp)
	resp.More = want != here
	return true, nil
}

// decryptNewest returns the cell without sealed records, and leaves its value in e.pageRoom.
func (e *eval) decryptNewest(s streamKeys, p pageCell) (_ pageCell, err error) {
	var starts [pageCellRecordsMax][]byte
	for i, rest := 0, p.sealed; i < p.sealedCount; i++ {
		end := 8 + 2 + int(binary.LittleEndian.Uint16(rest[8:]))
		starts[i], rest = rest[:end], rest[end:]
	}
	value, key := p.appendHeader(e.pageRoom[:0]), s.record(0)
	for i := range p.sealedCount {
		sealed := starts[p.sealedCount-1-i]
		f, err := parseStored(proto.Timestamp(binary.LittleEndian.Uint64(sealed)), sealed[8+2:])
		binary.BigEndian.PutUint64(key[len(key)-seqBytes:], p.seqs.hi-1-uint64(i))
		var rec *vipkvpb.Record
		if err == nil {
			rec, err = e.recordToEncode(key, &f)
		}
		if err == nil {
			value, err = codec.AppendRecord(value, rec)
		}
		if err != nil {
			return p, err
		}
	}
	older := p.encoded
	if p.seqs.hi-p.seqs.lo > uint64(p.keep) {
		older, _ = codec.CutRecords(older, p.keep-p.sealedCount)
		p.seqs.lo = p.seqs.hi - uint64(p.keep)
	}
	value = append(value, older...)
	p.encoded, p.sealed, p.sealedCount, e.pageRoom = value[pageHeaderBytes:], nil, 0, value
	p.appendHeader(value[:0])
	return p, nil
}

// keepPage offers the cache the latest page, which encodedPage has just returned for a reverse read of here.
func (e *eval) keepPage(s streamKeys, r *vipkvpb.ReadRequest, here seqSpan, resp *vipkvpb.ReadResponse) {
	p := pageCell{seqs: seqSpan{e.lastEncoded, here.hi}, encoded: codec.EncodedRecords(resp), withSets: e.withSets}
	if p.keep, _ = pageLimits(r, defaultReadItems); p.keep <= pageCellRecordsMax && len(p.encoded) <= pageCellBytesMax {
		e.pageRoom = append(p.appendHeader(e.pageRoom[:0]), p.encoded...)
		e.Decrypted.KeepPage(append(e.rowKey(s), keys.PartRecords), e.pageRoom)
	}
}

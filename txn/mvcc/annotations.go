package mvcc

import (
	"bytes"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the rows of annotations (see "Annotations" in the package comment), and reads them.

// The limits of annotations.
const (
	MaxUserAnnotationBytes = 256
	MaxAnnotationBytes     = 4 << 10 // of the application
	// MaxAnnotations and MaxAnnotationSetBytes limit the annotations of one record, because a page returns all of them.
	MaxAnnotations        = 1000
	MaxAnnotationSetBytes = 256 << 10

	// loadedSetFactor is how far a loaded set may exceed these limits. If an erasure overtakes a backup, the set has the erased
	// users' values from the run before, beside those that have taken their place. A restore cannot tell them apart.
	loadedSetFactor = 2

	annotationOverhead = 64 // about the size of a row, without the names and the value
)

// The lengths of keys without their stream's prefix.
const (
	recordRowBytes  = 1 + seqBytes
	summaryRowBytes = recordRowBytes + 1
)

// annotation returns the key of an annotation. seq is 0 for the stream's own, and user is empty for the application's.
func (s streamKeys) annotation(seq uint64, user string) []byte {
	return keys.AppendAnnotation(append(make([]byte, 0, len(s.prefix)+summaryRowBytes+1+len(user)), s.prefix...), seq, user)
}

func (s streamKeys) summary(seq uint64) []byte { return append(s.record(seq), keys.OfAnnotations) }

// pastRecord returns the first engine key after a record and its annotations.
func (s streamKeys) pastRecord(seq uint64) []byte { return keys.Data(s.record(seq + 1)) }

// nextRecord moves an iterator over the stream's records to the next one. It seeks only if annotations are in the way.
func (s streamKeys) nextRecord(it storage.Iter) bool {
	if !it.NextPrefix() {
		return false
	}
	k, _ := it.Item()
	row := s.rowOf(k)
	return !inAnnotationSet(row) || it.SeekGE(s.pastRecord(decodeSeq(row[1:])))
}

// nextRecordOrSummary is like nextRecord, but also stops at each summary, or at the first tombstone of a set without one.
func (s streamKeys) nextRecordOrSummary(it storage.Iter) bool {
	if k, _ := it.Item(); inAnnotationSet(s.rowOf(k)) {
		return it.SeekGE(s.pastRecord(decodeSeq(s.rowOf(k)[1:])))
	}
	return it.NextPrefix()
}

// rowOf returns the key in an engine key of the stream, without the stream's prefix.
func (s streamKeys) rowOf(engineKey []byte) []byte {
	return engineKey[1+len(s.prefix) : keys.Split(engineKey)-1]
}

// inAnnotationSet reports whether a key without its stream's prefix is that of a record's summary or annotation.
func inAnnotationSet(row []byte) bool {
	return len(row) >= summaryRowBytes && row[0] == keys.PartRecords && row[recordRowBytes] == keys.OfAnnotations
}

func isSummary(row []byte) bool { return len(row) == summaryRowBytes && inAnnotationSet(row) }

// parseAnnotationRow is the inverse of streamKeys.annotation, for a key without the stream's prefix. user aliases row.
func parseAnnotationRow(row []byte) (seq uint64, user []byte, ok bool) {
	if len(row) > summaryRowBytes && inAnnotationSet(row) && row[summaryRowBytes] == keys.OfAnnotator {
		return decodeSeq(row[1:]), row[summaryRowBytes+1:], true
	}
	return 0, nil, isRow(row, keys.RowAnnotation)
}

func isAnnotation(row []byte) bool {
	_, _, ok := parseAnnotationRow(row)
	return ok
}

// validAnnotation checks an annotation's owner and size. field names the message that has it, and is empty for a request.
func validAnnotation(field string, seq uint64, user string, value []byte) error {
	if field != "" {
		field += "."
	}
	limit := MaxAnnotationBytes
	if user != "" {
		if seq == 0 {
			return rpcerr.Invalid(field+"user", "must be empty for the conversation itself, which only the application annotates")
		}
		if err := ValidUser(field+"user", user); err != nil {
			return err
		}
		limit = MaxUserAnnotationBytes
	}
	if len(value) > limit {
		return rpcerr.TooLarge(field+"value", len(value), limit)
	}
	return nil
}

// annotationCost returns what an annotation counts against MaxAnnotationSetBytes. An empty value stands for none.
func annotationCost(user string, value []byte) int {
	if len(value) == 0 {
		return 0
	}
	return annotationOverhead + len(user) + len(value)
}

// annotationSummary is the row that counts a record's annotations. Its version is that of their newest change (I16).
type annotationSummary struct {
	count, cost int

	version proto.Timestamp // of the row; 0 if there is none
	size    int             // of the stored row
}

const summaryBytes = 4 + 4

func (s *annotationSummary) payload() []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint32(make([]byte, 0, summaryBytes), uint32(s.count)), uint32(s.cost))
}

// summaryOf parses a summary. If f is no version, the summary is empty.
func summaryOf(f *foundVersion) (annotationSummary, error) {
	if f.ts == 0 {
		return annotationSummary{}, nil
	}
	be := binary.BigEndian
	if f.kind != kindRow || len(f.rest) != summaryBytes || be.Uint32(f.rest) > loadedSetFactor*MaxAnnotations {
		return annotationSummary{}, errMalformed("summary of annotations", f.rest)
	}
	return annotationSummary{int(be.Uint32(f.rest)), int(be.Uint32(f.rest[4:])), f.ts, f.size}, nil
}

// check fails if the set exceeds a limit.
func (s *annotationSummary) check(maxCount, maxCost int) error {
	if s.count > maxCount {
		return rpcerr.TooLarge("number of annotations", s.count, maxCount)
	}
	if s.cost > maxCost {
		return rpcerr.TooLarge("stored size of the annotations", s.cost, maxCost)
	}
	return nil
}

// annotationValue returns the value in a version of an annotation. It is nil for a tombstone, and if f is no version.
func (e *eval) annotationValue(key []byte, f *foundVersion) ([]byte, error) {
	if f.ts == 0 || f.kind == kindTombstone {
		return nil, nil
	}
	_, value, err := e.open(&f.header, key, f.rest)
	return value, err
}

// streamAnnotation returns the annotation of a stream itself, or nil. h is its head.
// If it is deleted, streamAnnotation sets head.AnnotationDeleted.
func (e *eval) streamAnnotation(s streamKeys, head *vipkvpb.HeadResponse) (*vipkvpb.Annotation, error) {
	if !head.Annotated {
		return nil, nil
	}
	key := keys.AppendAnnotation(e.rowKey(s), 0, "")
	f, err := e.lookup(key, 0)
	if err != nil || f.kind != kindPut {
		head.AnnotationDeleted = uint64(f.ts)
		return nil, err
	}
	value, err := e.annotationValue(key, &f)
	return &vipkvpb.Annotation{Value: value, Version: uint64(f.ts)}, err
}

// annotationsOf returns the annotations of a record, or nil if it never had any. It moves the shared iterator.
func (e *eval) annotationsOf(s streamKeys, seq uint64) (*vipkvpb.AnnotationSet, error) {
	it, err := e.iter()
	if summary := keys.Data(s.summary(seq)); err != nil || !it.SeekGE(summary) || !isVersionOf(it, summary) {
		return nil, err
	}
	return e.readAnnotations(it, s, seq)
}

// readAnnotations returns the annotations of a record, on whose summary the iterator stands. It leaves the iterator on the
// last one that is not deleted.
func (e *eval) readAnnotations(it storage.Iter, s streamKeys, seq uint64) (*vipkvpb.AnnotationSet, error) {
	f, err := parseItem(it.Item())
	if err != nil {
		return nil, err
	}
	summary, err := summaryOf(&f)
	if err != nil {
		return nil, err
	}
	set := &vipkvpb.AnnotationSet{Version: uint64(summary.version), Items: make([]*vipkvpb.Annotation, 0, summary.count)}
	items, prefix := make([]vipkvpb.Annotation, summary.count), keys.AppendAnnotation(e.rowKey(s), seq, "")
	for len(items) > 0 && it.NextPrefix() {
		k, v := it.Item()
		key, ts, _ := keys.ParseData(k)
		user, ok := bytes.CutPrefix(key, prefix)
		if !ok {
			break
		}
		if f, err = parseStored(ts, v); err == nil && f.kind != kindTombstone {
			a := &items[0]
			a.User, a.Version, set.Items, items = e.text(user), uint64(ts), append(set.Items, a), items[1:]
			a.Value, err = e.annotationValue(key, &f)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(items) > 0 {
		return nil, rpcerr.Integrity("a record has fewer annotations than its summary says")
	}
	return set, nil
}

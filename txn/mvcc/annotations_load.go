package mvcc

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file loads annotations, and the summaries that are derived from them (see load.go).

// HasAnnotations reports whether a part of a stream has annotations, or a head that announces some.
func HasAnnotations(s *vipkvpb.LoadedStream) bool {
	return s.GetHead().GetAnnotated() || s.GetAnnotation() != nil ||
		slices.ContainsFunc(s.GetRecords(), func(r *vipkvpb.Record) bool { return len(r.GetAnnotations().GetItems()) > 0 })
}

// validLoadedAnnotations checks the annotations of a stream and its records, and returns their price.
func validLoadedAnnotations(s *vipkvpb.LoadedStream) (price int, err error) {
	if a := s.Annotation; a != nil {
		if s.Head == nil {
			return 0, rpcerr.Invalid("streams.annotation", "must come with the stream's head")
		}
		price, err = validLoadedSet("streams.annotation", s.Name, 0, []*vipkvpb.Annotation{a})
	}
	for _, rec := range s.Records {
		if items := rec.Annotations.GetItems(); err == nil && len(items) > 0 {
			var ofSet int
			ofSet, err = validLoadedSet("streams.records.annotations", s.Name, rec.Seq, items)
			price += ofSet
		}
	}
	return price, err
}

func validLoadedSet(field string, stream []byte, seq uint64, items []*vipkvpb.Annotation) (price int, err error) {
	for i, a := range items {
		if len(a.GetValue()) == 0 || i > 0 && items[i-1].User >= a.User {
			return 0, rpcerr.Invalid(field, "must be ordered by user, without repeats, and each needs a value")
		}
		if err := validAnnotation(field, seq, a.User, a.Value); err != nil {
			return 0, err
		}
	}
	sum := summarize(items)
	return sum.cost + (len(items)+1)*(len(stream)+versionOverhead), sum.check(loadedSetFactor*MaxAnnotations, loadedSetFactor*MaxAnnotationSetBytes)
}

// CheckLoadedAnnotations fails unless Load accepts items as all annotations of a record, or of a stream if seq is 0.
func CheckLoadedAnnotations(seq uint64, items []*vipkvpb.Annotation) error {
	_, err := validLoadedSet("annotation", nil, seq, items)
	return err
}

func summarize(items []*vipkvpb.Annotation) *annotationSummary {
	sum := &annotationSummary{count: len(items)}
	for _, a := range items {
		sum.cost += annotationCost(a.User, a.Value)
	}
	return sum
}

// annotations writes the annotations of a record that the same command writes for the first time.
func (l *loader) annotations(k streamKeys, rec *vipkvpb.Record) error {
	items := rec.Annotations.GetItems()
	if len(items) == 0 {
		return nil
	}
	summary := header{kind: kindRow}
	for _, a := range items {
		ts, err := l.annotation(k.annotation(rec.Seq, a.User), a)
		if err != nil {
			return err
		}
		summary.start = max(summary.start, ts)
	}
	l.set(keys.Version(k.summary(rec.Seq), summary.start), append(summary.append(nil), summarize(items).payload()...))
	return nil
}

// streamAnnotation writes the annotation of a stream unless that has a version, and notes it in h. a may be nil.
func (l *loader) streamAnnotation(k streamKeys, a *vipkvpb.Annotation, h *headRow) (wrote bool, err error) {
	if a == nil {
		return false, nil
	}
	key := k.annotation(0, "")
	if f, err := l.stored(key); err != nil || f.ts != 0 {
		return false, err
	}
	h.annotated = true
	_, err = l.annotation(key, a)
	return true, err
}

func (l *loader) annotation(key []byte, a *vipkvpb.Annotation) (proto.Timestamp, error) {
	ts, err := l.timestamp(a.Version)
	if err != nil {
		return 0, err
	}
	h := header{kind: kindPut, start: ts}
	if l.scratch, err = l.seal(h.append(l.scratch[:0]), &h, key, nil, a.Value); err != nil {
		return 0, err
	}
	l.set(keys.Version(key, ts), l.scratch)
	l.written++
	return ts, nil
}

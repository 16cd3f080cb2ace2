package restore

import (
	"math"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// placeInStream orders the rows of the section Records within a stream. A record has rank 0, and its annotations rank 1. The
// stream's own annotation follows all records.
func placeInStream(row *vipkvpb.Change) (seq uint64, rank int) {
	switch a := row.Annotation; {
	case a == nil:
		return row.Record.GetSeq(), 0
	case a.Seq == 0:
		return math.MaxUint64, 1
	}
	return row.Annotation.Seq, 1
}

// annotationsOf passes the rows that annotate the record which rows has just passed. It returns the set at the timestamp, or nil
// if that is empty. deletedAt is as in annotationOf.
func (s state) annotationsOf(name []byte, seq, deletedAt uint64, rows *merge) *vipkvpb.AnnotationSet {
	var items []*vipkvpb.Annotation
	for rows.isAt(name) && rows.peek().Annotation.GetSeq() == seq {
		if a := s.annotationOf(rows.newest(), deletedAt); a != nil {
			items = append(items, a)
		}
	}
	if items == nil {
		return nil
	}
	return &vipkvpb.AnnotationSet{Items: items}
}

// annotationOf returns the annotation whose newest row is given. It returns nil if that is deleted or erased, or belongs to an
// earlier stream of the same name, which ended at deletedAt.
func (s state) annotationOf(row *vipkvpb.Change, deletedAt uint64) *vipkvpb.Annotation {
	a := row.GetAnnotation()
	if a == nil || a.Deleted || row.Version <= deletedAt || s.erases(a.User, row.Version) {
		return nil
	}
	return &vipkvpb.Annotation{User: a.User, Value: a.Value, Version: row.Version}
}

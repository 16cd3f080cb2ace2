package mvcc

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

// This file has the annotations of rounds.

func (r *roundReader) wantsAnnotations() bool {
	return r.req.Annotations || r.req.Backup == vipkvpb.BackupSection_BACKUP_SECTION_RECORDS
}

// annotationChange is change for an annotation of the current stream.
func (r *roundReader) annotationChange(seq uint64, user string, f *foundVersion) (_ *vipkvpb.Change, err error) {
	truncated := seq != 0 && seq < r.floor
	if !r.wantsAnnotations() || truncated && r.req.From == 0 {
		return nil, nil
	}
	a := &vipkvpb.AnnotationChange{Seq: seq, User: user, Deleted: f.kind == kindTombstone}
	if !truncated && !r.req.KeysOnly {
		a.Value, err = r.annotationValue(r.stream.annotation(seq, user), f)
	}
	return &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_ANNOTATION, Key: r.name, Version: uint64(f.ts),
		Annotation: a, Truncated: truncated}, err
}

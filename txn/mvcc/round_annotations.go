package mvcc

import (
	"cmp"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the annotations of rounds.

func (r *roundReader) wantsAnnotations() bool {
	return r.req.Annotations || r.req.Backup == vipkvpb.BackupSection_BACKUP_SECTION_RECORDS
}

// annotationChange is change for an annotation of the current stream.
func (r *roundReader) annotationChange(seq uint64, user string, f *foundVersion) (_ *vipkvpb.Change, err error) {
	truncated := seq != 0 && seq < r.floor || seq == 0 && f.ts < r.deletedAt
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

// addErasedAnnotation adds a deletion at the start of an incremental backup, if the annotation has been erased since then. The
// erasure may have dropped changes within the run, so a restore would otherwise load the outdated value of an earlier run.
// The member's tombstone does not prevent that, because only the erasure's last step writes it. after is as in visit.
func (r *roundReader) addErasedAnnotation(key []byte, after proto.Timestamp) error {
	if r.req.Backup == 0 || r.req.From == 0 || uint64(after) != r.req.From || after >= r.Now {
		return nil
	}
	it, err := r.eval.iter()
	if err != nil {
		return err
	}
	prefix := keys.Data(key)
	for ok := it.SeekGE(prefix); ok && isVersionOf(it, prefix); ok = it.Next() {
		f, err := parseItem(it.Item())
		if err != nil || f.ts <= after+1 { // visit adds a version at the start
			return err
		}
		if f.erasesAnnotation() {
			f.ts = after + 1
			return r.add(key, &f)
		}
	}
	return nil
}

// lastDeletion returns when the current stream was last deleted, or 0 if no deletion hides its own annotation from the round.
// Backups get all values, because a restore may go back to before the deletion.
func (r *roundReader) lastDeletion() (at proto.Timestamp, err error) {
	if !r.req.Annotations || r.req.Backup != 0 {
		return 0, nil
	}
	key := r.stream.row(rowEvents)
	err = r.each(keys.Data(key), keys.Version(key, cmp.Or(proto.Timestamp(r.req.From), r.Now)), func(k, v []byte) error {
		f, err := parseItem(k, v)
		if err != nil {
			return err
		}
		event, err := parseEvent(&f)
		if event.kind == eventDelete {
			at = max(at, f.ts)
		}
		return err
	})
	return at, err
}

package client

import (
	"maps"
	"slices"
	"strings"
)

// AnnotationSet has all annotations of one record.
type AnnotationSet struct {
	Seq         uint64
	Version     uint64       // of the newest change, which may be a deletion
	Annotations []Annotation // ordered by user; empty if all were deleted
}

// ApplyAnnotations applies the update to a device's copy of the annotations on the records of u.Stream. bySeq must not be
// nil. Each of its lists is ordered by user, and is replaced rather than modified.
func (u Update) ApplyAnnotations(bySeq map[uint64][]Annotation) {
	if u.Left || u.Reset {
		clear(bySeq)
	} else if u.Head.FloorSeq > 1 || len(u.Member.State.Hidden) > 0 {
		maps.DeleteFunc(bySeq, func(seq uint64, _ []Annotation) bool { return seq < u.Head.FloorSeq || u.Member.State.Hides(seq) })
	}
	store := func(seq uint64, list []Annotation) {
		if bySeq[seq] = list; len(list) == 0 {
			delete(bySeq, seq)
		}
	}
	for _, set := range u.AnnotationSets {
		store(set.Seq, set.Annotations)
	}
	for _, a := range u.Annotations {
		list := slices.DeleteFunc(slices.Clone(bySeq[a.Seq]), func(old Annotation) bool { return old.User == a.User })
		if len(a.Value) > 0 {
			i, _ := slices.BinarySearchFunc(list, a, func(a, b Annotation) int { return strings.Compare(a.User, b.User) })
			list = slices.Insert(list, i, a)
		}
		store(a.Seq, list)
	}
}

// detachAnnotations moves the annotations of u.Records to u.AnnotationSets. It drops the records that a page with
// HistoryOptions.ChangedAfter has only because of their annotations.
func (u *Update) detachAnnotations(changedAfter uint64) {
	page := u.Records
	u.Records = page[:0]
	for _, r := range page {
		if r.AnnotationsVersion != 0 {
			u.AnnotationSets = append(u.AnnotationSets, AnnotationSet{r.Seq, r.AnnotationsVersion, r.Annotations})
		}
		if !r.onlyAnnotated(changedAfter) {
			r.Annotations, r.AnnotationsVersion = nil, 0
			u.Records = append(u.Records, r)
		}
	}
}

// onlyAnnotated reports whether the record's annotations have changed after a timestamp, but the record has not.
func (r Record) onlyAnnotated(after uint64) bool {
	return r.Version <= after && after < r.AnnotationsVersion
}

// recordRef names a record.
type recordRef struct {
	stream string
	seq    uint64
}

// annotate yields a change of the kind ChangeAnnotation, unless a catch-up has read it already. It yields only changes above
// the conversation's position, so the next catch-up replaces all that they have touched.
func (f *follower) annotate(d *Delivered, c *Change) error {
	a, u := c.Annotation, Update{}
	switch {
	case c.Truncated || c.Version <= f.state.Conversations[c.Stream].ChangedAfter:
		return nil
	case a.Seq != 0:
		if a.Seq < max(d.Member.FirstSeq, d.Head.FloorSeq) || d.Member.State.Hides(a.Seq) || c.Version <= f.sets[recordRef{c.Stream, a.Seq}] {
			return nil
		}
		u.Annotations = []Annotation{a}
	case c.Version <= max(d.Annotation.Version, d.Head.AnnotationDeleted):
		return nil
	case c.Deleted:
		d.Annotation = Annotation{}
	default:
		d.Annotation = a
	}
	d.Head.Annotated = true
	u.Conversation = d.conversation(c.Stream)
	return f.emit(u)
}

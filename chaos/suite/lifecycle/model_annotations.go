package lifecycle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the model of annotations.

const tooLarge refusal = "too large"

// annotations has those of a stream, also of its truncated records. It is a value, like the stream.
type annotations map[annotationKey]annotation

type annotationKey struct {
	seq  uint64 // 0: the conversation
	user string // empty: the application
}

type annotation struct {
	value   string
	version uint64
}

// with returns a copy in which the given annotations are set, or deleted if they have no value.
func (as annotations) with(changed ...client.Annotation) annotations {
	if len(changed) == 0 {
		return as
	}
	result := annotations{}
	maps.Copy(result, as)
	for _, a := range changed {
		key := annotationKey{a.Seq, a.User}
		if result[key] = (annotation{string(a.Value), a.Version}); len(a.Value) == 0 {
			delete(result, key)
		}
	}
	return result
}

// from returns the keys of the conversation's annotation, and of those of the records from a number on, in order.
func (as annotations) from(seq uint64) []annotationKey {
	all := slices.SortedFunc(maps.Keys(as), func(a, b annotationKey) int { return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(a.user, b.user)) })
	return filter(all, func(key annotationKey) bool { return key.seq == 0 || key.seq >= seq })
}

// lines describes the annotations that from selects.
func (as annotations) lines(name string, seq uint64) (lines []string) {
	for _, key := range as.from(seq) {
		lines = append(lines, fmt.Sprintf("%s: annotation of %q on %d: %+v", name, key.user, key.seq, as[key]))
	}
	return lines
}

func (st state) annotate(name string, a client.Annotation) {
	s := st.streams[name]
	s.annotations = s.annotations.with(a)
	st.streams[name] = s
}

// eraseAnnotations deletes the annotations of a stream for which erased is true.
func (st state) eraseAnnotations(name string, erased func(annotationKey, annotation) bool) {
	s := st.streams[name]
	s.annotations = maps.Clone(s.annotations)
	maps.DeleteFunc(s.annotations, erased)
	st.streams[name] = s
}

// mayAnnotate returns the answer to a call of Annotate with a value within the limits.
func (s stream) mayAnnotate(key annotationKey, o client.AnnotateOptions) refusal {
	m, isMember := s.members[key.user]
	asMember := key.user != "" && !o.Imported
	switch {
	case asMember && !isMember:
		return notMember
	case s.last == 0 || key.seq > s.last:
		return notFound
	case key.seq != 0 && (key.seq < s.floor || asMember && key.seq < m.firstSeq):
		return belowFloor
	case o.IfVersion != nil && *o.IfVersion != s.annotations[key].version:
		return conditionFailed
	}
	return accepted
}

func (k sink) Annotation(name []byte, a *vipkvpb.Annotation) error {
	k.annotate(string(name), client.Annotation{Value: a.Value, Version: a.Version})
	return nil
}

package load

import (
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Annotation loads the annotation of the stream that Head has just ended. Those of a record come with the record.
func (l *Loader) Annotation(stream []byte, a *vipkvpb.Annotation) error {
	part, err := l.partWithHead(stream, "an annotation")
	if err == nil {
		err = l.requireAnnotations()
	}
	if err != nil {
		return err
	}
	part.Annotation = a
	l.counts.Annotations++
	return l.added(len(a.Value), len(stream))
}

// countAnnotations counts the annotations of a record, which must then join the pending request.
func (l *Loader) countAnnotations(stream []byte, rec *vipkvpb.Record) error {
	items := rec.Annotations.GetItems()
	if len(items) == 0 {
		return nil
	}
	for _, a := range items {
		l.counts.Bytes += uint64(len(a.User) + len(a.Value))
		l.cost += len(stream) + len(a.User) + len(a.Value) + rowOverhead
	}
	l.counts.Annotations += uint64(len(items))
	l.annotated, l.cost = true, l.cost+len(stream)+rowOverhead // for the summary
	return l.requireAnnotations()
}

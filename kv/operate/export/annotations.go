package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func annotationOf(a client.Annotation) *vipkvpb.Annotation {
	return &vipkvpb.Annotation{User: a.User, Value: a.Value, Version: a.Version}
}

// annotationsOf returns the annotations of a record, or nil.
func annotationsOf(r client.Record) *vipkvpb.AnnotationSet {
	if len(r.Annotations) == 0 {
		return nil
	}
	set := &vipkvpb.AnnotationSet{}
	for _, a := range r.Annotations {
		set.Items = append(set.Items, annotationOf(a))
	}
	return set
}

// copyAnnotation copies the annotation of the stream whose head has been copied. last may be the last page of its records.
func copyAnnotation(ctx context.Context, cl *client.Client, name string, head client.Head, last *client.ReadPage, sink Sink) error {
	if !head.Annotated {
		return nil
	}
	page, err := orRead(&last, func() (client.ReadPage, error) {
		return cl.Read(ctx, name, client.ReadOptions{Reverse: true, Limit: 1, Annotations: true})
	})
	switch {
	case err != nil || len(page.Annotation.Value) == 0:
		return err
	case !bytes.Equal(page.Head.Epoch, head.Epoch):
		return errors.New("it was deleted and made again while it was read: export again")
	}
	return sink.Annotation([]byte(name), annotationOf(page.Annotation))
}

// Annotation implements Sink.
func (w *Writer) Annotation(stream []byte, a *vipkvpb.Annotation) error {
	return w.annotations(stream, 0, a)
}

func (w *Writer) annotations(stream []byte, seq uint64, items ...*vipkvpb.Annotation) error {
	for _, a := range items {
		r := row{Type: "annotation", Seq: count(seq), User: a.User, Version: a.Version}
		r.Stream, r.StreamBase64 = encode(stream)
		r.Value, r.ValueBase64 = encode(a.Value)
		w.counts.Annotations++
		if err := w.encoder.Encode(&r); err != nil {
			return err
		}
	}
	return nil
}

// acceptAnnotation adds the annotation of a record to r.record, and then returns no call.
func (r *Reader) acceptAnnotation(row *row) (func(Sink) error, error) {
	name, nameErr := decode("stream", row.Stream, row.StreamBase64)
	value, valueErr := decode("value", row.Value, row.ValueBase64)
	if err := cmp.Or(nameErr, valueErr); err != nil {
		return nil, err
	}
	a := &vipkvpb.Annotation{User: row.User, Value: value, Version: row.Version}
	if r.counts.Annotations++; row.Seq == 0 {
		if r.previous != "stream" || !bytes.Equal(r.ended, name) {
			return nil, fmt.Errorf(`the annotation of stream %q has no seq, and does not directly follow its line of type "stream"`, name)
		}
		return func(s Sink) error { return s.Annotation(name, a) }, mvcc.CheckLoadedAnnotations(0, []*vipkvpb.Annotation{a})
	}
	if r.open == nil || !bytes.Equal(r.open, name) || row.Seq != r.last {
		return nil, fmt.Errorf("stream %q: an annotation of record %d does not follow that record", name, row.Seq)
	}
	r.record.Annotations = &vipkvpb.AnnotationSet{Items: append(r.record.Annotations.GetItems(), a)}
	return nil, mvcc.CheckLoadedAnnotations(r.record.Seq, r.record.Annotations.Items)
}

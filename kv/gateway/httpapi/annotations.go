package httpapi

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

func decodeAnnotate(x *exchange, r *vipkvpb.AnnotateRequest) (err error) {
	if err = decodeAnnotationTarget(x, r); err == nil {
		r.Value, err = x.readValue()
	}
	return err
}

// decodeAnnotationTarget decodes all but the value. By itself, it makes the request a deletion.
func decodeAnnotationTarget(x *exchange, r *vipkvpb.AnnotateRequest) error {
	o := &x.options
	if r.Stream, r.User, r.Seq, r.RequestId = []byte(x.name), o.unicode("user"), o.number("seq", 64), o.requestID(); o.query.Get("seq") == "" {
		o.refuse("seq", "must be the number of a message, or 0 for the conversation itself")
	}
	r.Imported, r.ExpectEpoch = o.flag("imported"), o.token("epoch")
	if version, absent := o.ifVersion(), o.ifAbsent(); absent && version != 0 {
		o.refuse(ifMatch, "cannot be combined with If-None-Match")
	} else if absent || version != 0 {
		r.IfVersion = &version
	}
	return nil
}

// annotation is a vipkvpb.Annotation or a change of one; see item for its value.
type annotation struct {
	Seq  *uint64 `json:"seq,string,omitempty"` // only in a change
	User string  `json:"user,omitempty"`
	item
	Deleted bool `json:"deleted,omitempty"`
}

func annotationOf(in *vipkvpb.Annotation) *annotation {
	if in == nil {
		return nil
	}
	out := &annotation{User: in.User, item: item{Version: in.Version}}
	if len(in.Value) > 0 {
		out.Value, out.ValueBase64 = textOrBytes(in.Value)
	}
	return out
}

func annotationOfChange(c *vipkvpb.Change) *annotation {
	in := c.Annotation
	if in == nil {
		return nil
	}
	out := annotationOf(&vipkvpb.Annotation{User: in.User, Value: in.Value, Version: c.Version})
	out.Seq, out.Deleted = &in.Seq, in.Deleted
	return out
}

// annotationSet is a vipkvpb.AnnotationSet.
type annotationSet struct {
	Items   []*annotation `json:"items"`
	Version uint64        `json:"version,string"`
}

func annotationSetOf(in *vipkvpb.AnnotationSet) *annotationSet {
	if in == nil {
		return nil
	}
	out := &annotationSet{make([]*annotation, len(in.Items)), in.Version}
	for i, a := range in.Items {
		out.Items[i] = annotationOf(a)
	}
	return out
}

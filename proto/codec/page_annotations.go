package codec

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the annotations in the records of a page.

// The tags of the fields. The items of a set have the same one as the records of a page.
const (
	recordAnnotationsTag = recordAnnotations<<3 | byte(protowire.BytesType)
	setVersionTag        = 2<<3 | byte(protowire.VarintType)
	itemUserTag          = 1<<3 | byte(protowire.BytesType)
	itemValueTag         = 2<<3 | byte(protowire.BytesType)
	itemVersionTag       = 3<<3 | byte(protowire.VarintType)
)

// The numbers of sets and of annotations that are allocated together.
const setsInBlock, itemsInBlock = 12, 32

// annotationRoom is the unused memory for the annotations of a page.
type annotationRoom struct {
	sets  []vipkvpb.AnnotationSet
	items []vipkvpb.Annotation
	list  []*vipkvpb.Annotation // as long as items
}

// cutField returns the first field of b, if it has the given tag. Otherwise rest is b. value is nil for a number.
func cutField(b []byte, tag byte) (number uint64, value, rest []byte) {
	if len(b) == 0 || b[0] != tag {
		return 0, nil, b
	}
	switch number, n := protowire.ConsumeVarint(b[1:]); {
	case n < 0:
	case protowire.Type(tag&7) == protowire.VarintType:
		return number, nil, b[1+n:]
	case number <= uint64(len(b)-1-n):
		return 0, b[1+n:][:number], b[1+n:][number:]
	}
	return 0, nil, b
}

// decodeSet decodes a set whose fields are in the order of their numbers.
func (d *recordDecoder) decodeSet(b []byte) (set *vipkvpb.AnnotationSet, ok bool) {
	count := countRecords(b)
	if len(d.sets) == 0 {
		d.sets = make([]vipkvpb.AnnotationSet, min(d.records, setsInBlock))
	}
	if len(d.items) < count {
		n := max(count, min(count*d.records, itemsInBlock))
		d.items, d.list = make([]vipkvpb.Annotation, n), make([]*vipkvpb.Annotation, n)
	}
	set = &d.sets[0]
	for i := range count {
		var item, user, value []byte
		a := &d.items[i]
		item, b, _ = cutRecord(b)
		_, user, item = cutField(item, itemUserTag)
		_, value, item = cutField(item, itemValueTag)
		if a.Version, _, item = cutField(item, itemVersionTag); len(item) > 0 {
			return nil, false
		}
		a.User, a.Value, d.list[i] = d.text(user), d.bytes(value), a
	}
	set.Items, d.annotationRoom = slices.Clip(d.list[:count]), annotationRoom{d.sets[1:], d.items[count:], d.list[count:]}
	set.Version, _, b = cutField(b, setVersionTag)
	return set, len(b) == 0
}

// cutAnnotations divides a record that AppendRecord has encoded around its annotations. set is their encoding.
func cutAnnotations(record []byte) (before, set, after []byte) {
	for i := 0; i < len(record); {
		tag := record[i]
		if tag == recordAnnotationsTag {
			_, set, after = cutField(record[i:], tag)
			return record[:i], set, after
		}
		number, n := protowire.ConsumeVarint(record[i+1:])
		if n < 0 {
			break
		}
		if i += 1 + n; protowire.Type(tag&7) == protowire.BytesType {
			i += int(min(number, uint64(len(record))))
		}
	}
	return record, nil, nil
}

// AnnotationBytes returns the total size of the sets of annotations in encoded records.
func AnnotationBytes(records []byte) (n int) {
	for record, rest, ok := cutRecord(records); ok; record, rest, ok = cutRecord(rest) {
		_, set, _ := cutAnnotations(record)
		n += len(set)
	}
	return n
}

// WithoutAnnotations returns a copy of encoded records that lacks their annotations.
func WithoutAnnotations(records []byte) []byte {
	out := make([]byte, 0, len(records))
	for record, rest, ok := cutRecord(records); ok; record, rest, ok = cutRecord(rest) {
		before, _, after := cutAnnotations(record)
		out = protowire.AppendVarint(protowire.AppendTag(out, pageRecords, protowire.BytesType), uint64(len(before)+len(after)))
		out = append(append(out, before...), after...)
	}
	return out
}

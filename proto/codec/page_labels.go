package codec

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const labelItemTag = 1<<3 | byte(protowire.BytesType)

// labelRoom is the memory for the labels of one record.
type labelRoom struct {
	set   vipkvpb.LabelSet
	items [label.MaxCount]string
}

// labelRoomsMax bounds the rooms that are allocated together, because few records of a page may have labels.
const labelRoomsMax = 64

// decodeLabels decodes the LabelSet of r. It expects that the next records have as much text as r.
func (d *recordDecoder) decodeLabels(b []byte, r *vipkvpb.Record) (ok bool) {
	if len(d.labels) == 0 {
		d.labels = make([]labelRoom, min(max(d.records, 1), labelRoomsMax))
		d.texts.Reset()
		d.texts.Grow(min(d.left, (len(b)+len(r.ClientId)+len(r.Sender)+r.Annotations.SizeVT())*len(d.labels)))
	}
	room := &d.labels[0]
	r.Labels, room.set.Items, d.labels = &room.set, room.items[:0], d.labels[1:]
	for len(b) > 0 {
		_, value, rest := cutField(b, labelItemTag)
		if value == nil {
			return false
		}
		room.set.Items, b = append(room.set.Items, d.text(value)), rest
	}
	return true
}

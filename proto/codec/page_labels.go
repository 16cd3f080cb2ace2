package codec

import (
	"google.golang.org/protobuf/encoding/protowire"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const labelItemTag = 1<<3 | byte(protowire.BytesType)

// labelRoom is the unused memory for the labels of a page.
type labelRoom struct {
	labelSets []vipkvpb.LabelSet
	labels    []string
}

// decodeLabels decodes a LabelSet. It expects that the remaining records have as many labels.
func (d *recordDecoder) decodeLabels(b []byte) (set *vipkvpb.LabelSet, ok bool) {
	count, rest := 0, b
	for ; len(rest) > 0; count++ {
		_, value, next := cutField(rest, labelItemTag)
		if rest = next; value == nil {
			return nil, false
		}
	}
	if len(d.labelSets) == 0 {
		d.labelSets = make([]vipkvpb.LabelSet, max(d.records, 1))
	}
	if len(d.labels) < count {
		d.labels = make([]string, max(count, min(count*d.records, d.left/2))) // each takes two bytes at least
	}
	set, d.labelSets = &d.labelSets[0], d.labelSets[1:]
	set.Items, d.labels = d.labels[:count:count], d.labels[count:]
	for i := range set.Items {
		var value []byte
		_, value, b = cutField(b, labelItemTag)
		set.Items[i] = d.text(value)
	}
	return set, true
}

package codec

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A frame of a backup and a request of a load have thousands of rows, which are used and dropped together. So their rows share
// their memory like those of a page, whatever their size.

// The numbers of the fields that are not left to the generated code.
const (
	changeKey    = 2
	changeRecord = 6

	loadStreams   = 3
	streamRecords = 2
)

// slabRecords is the number of a load's records that are allocated at a time.
const slabRecords = 64

// eachField calls visit with each field of a message. whole includes the tag. For a field with a length, visit also gets
// its number and its value, and otherwise the number 0. eachField returns false if b is malformed, or if visit does.
func eachField(b []byte, visit func(field protowire.Number, value, whole []byte) bool) bool {
	for len(b) > 0 {
		field, kind, tag := protowire.ConsumeTag(b)
		var value []byte
		var n int
		switch {
		case tag < 0:
			return false
		case kind == protowire.BytesType:
			value, n = protowire.ConsumeBytes(b[tag:])
		default:
			field, n = 0, protowire.ConsumeFieldValue(field, kind, b[tag:])
		}
		if n < 0 || !visit(field, value, b[:tag+n]) {
			return false
		}
		b = b[tag+n:]
	}
	return true
}

// cutChanges is cutRecords for the rows of a frame.
func cutChanges(b []byte, aliases bool) (list []*vipkvpb.Change, rest []byte, ok bool) {
	count := countRecords(b)
	changes, list := make([]vipkvpb.Change, count), make([]*vipkvpb.Change, count)
	var records []vipkvpb.Record
	d := recordDecoder{left: len(b), records: count, aliases: aliases}
	for i := range changes {
		var encoded []byte
		encoded, b, _ = cutRecord(b)
		c := &changes[i]
		ok := eachField(encoded, func(field protowire.Number, value, whole []byte) bool {
			switch field {
			case changeKey:
				c.Key = d.bytes(value)
				return true
			case changeRecord:
				if records == nil {
					records = make([]vipkvpb.Record, count)
				}
				c.Record = &records[i]
				decoded := d.decode(value, c.Record)
				// A restore has maps by sender, whose keys would keep the texts of all frames in memory.
				c.Record.Sender = strings.Clone(c.Record.Sender)
				return decoded
			}
			return c.UnmarshalVT(whole) == nil
		})
		if !ok {
			return nil, nil, false
		}
		list[i], d.left, d.records = c, len(b), d.records-1
	}
	return list, b, true
}

// decodeLoad decodes all of b into r, which must be empty.
func decodeLoad(b []byte, r *vipkvpb.LoadRequest, aliases bool) bool {
	var slab []vipkvpb.Record
	d := recordDecoder{left: len(b), records: slabRecords, aliases: aliases}
	return eachField(b, func(field protowire.Number, value, whole []byte) bool {
		if field != loadStreams {
			return r.UnmarshalVT(whole) == nil
		}
		s := new(vipkvpb.LoadedStream)
		r.Streams = append(r.Streams, s)
		return eachField(value, func(field protowire.Number, value, whole []byte) bool {
			if field != streamRecords {
				return s.UnmarshalVT(whole) == nil
			}
			if len(slab) == 0 {
				slab = make([]vipkvpb.Record, slabRecords)
			}
			record := &slab[0]
			s.Records, slab = append(s.Records, record), slab[1:]
			return d.decode(value, record)
		})
	})
}

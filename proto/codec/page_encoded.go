package codec

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A page (a ReadResponse or HistoryResponse) that is only made to be sent may hold its records in their encoded form. They
// are then the message's unknown fields, which every encoder writes as they are, and its field Records is empty.

// AppendRecord appends a record to the encoded records of a page.
func AppendRecord(b []byte, r *vipkvpb.Record) ([]byte, error) {
	size := Size(r)
	b = protowire.AppendVarint(protowire.AppendTag(b, pageRecords, protowire.BytesType), uint64(size))
	return AppendSized(b, r, size)
}

// ReverseRecords fills dst with the encoded records in src, the last one first. Both must be equally long.
func ReverseRecords(dst, src []byte) {
	for _, rest, ok := cutRecord(src); ok; _, rest, ok = cutRecord(src) {
		copy(dst[len(rest):], src[:len(src)-len(rest)])
		src = rest
	}
}

// CutRecords divides encoded records after the first n.
func CutRecords(records []byte, n int) (first, rest []byte) {
	for rest = records; n > 0; n-- {
		_, rest, _ = cutRecord(rest)
	}
	return records[:len(records)-len(rest)], rest
}

// DecodeRecords returns the records that AppendRecord has encoded, and takes over their memory.
func DecodeRecords(records []byte) ([]*vipkvpb.Record, error) {
	var page vipkvpb.ReadResponse
	err := UnmarshalOwned(records, &page)
	return page.Records, err
}

// SetEncodedRecords gives encoded records to a page that has no others.
func SetEncodedRecords(page proto.Message, records []byte) { page.ProtoReflect().SetUnknown(records) }

// EncodedRecords returns the encoded records of a page. It returns nil for any other message.
func EncodedRecords(m proto.Message) []byte {
	switch m.(type) {
	case *vipkvpb.ReadResponse, *vipkvpb.HistoryResponse:
		unknown := m.ProtoReflect().GetUnknown()
		if _, _, ok := cutRecord(unknown); ok {
			return unknown
		}
	}
	return nil
}

// CountRecords returns the number of encoded records, and the total length of their bodies.
func CountRecords(records []byte) (count, bodyBytes int) {
	for record, rest, ok := cutRecord(records); ok; record, rest, ok = cutRecord(rest) {
		count, bodyBytes = count+1, bodyBytes+len(bodyOf(record))
	}
	return count, bodyBytes
}

func bodyOf(record []byte) []byte {
	for {
		field, _, n := protowire.ConsumeField(record)
		if n < 0 {
			return nil
		}
		if field == recordBody {
			body, _ := protowire.ConsumeBytes(record[1:])
			return body
		}
		record = record[n:]
	}
}

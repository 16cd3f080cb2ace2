package codec

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The generated code makes four allocations for each record of a page. This file makes four for the page: the records,
// the list of them, their bodies, and their strings.

// pageBytesMax is the size up to which the records of a page share their memory. It bounds what one record keeps alive.
const pageBytesMax = 64 << 10

// The numbers of the fields. A record with any other field is left to the library.
const (
	pageRecords = 1 // of ReadResponse and HistoryResponse

	recordSeq             = 1
	recordClientID        = 2
	recordBody            = 3
	recordVersion         = 4
	recordClientIDMs      = 5
	recordState           = 6
	recordAppendedVersion = 7
	recordSender          = 8
	recordTimeMs          = 9
	recordAnnotations     = 10
	recordErasedBefore    = 11
	recordLabels          = 12
	recordQuiet           = 13
)

// cutPage decodes the records at the beginning of b if m is a page, and returns the rest of b. m must be empty. If aliases is
// true, the bodies are parts of b.
func cutPage(b []byte, m generated, aliases bool) (rest []byte, ok bool) {
	switch rows := m.(type) {
	case interface{ SetRows([]*vipkvpb.Change) }: // internalpb.BackupRows, which the SDK must not link
		list, b, ok := cutChanges(b, aliases)
		rows.SetRows(list)
		return b, ok
	case *vipkvpb.LoadRequest:
		return nil, decodeLoad(b, rows, aliases)
	}
	if len(b) > pageBytesMax {
		return b, true
	}
	switch page := m.(type) {
	case *vipkvpb.ReadResponse:
		page.Records, b, ok = cutRecords(b, aliases)
	case *vipkvpb.HistoryResponse:
		page.Records, b, ok = cutRecords(b, aliases)
	case *vipkvpb.InboxResponse:
		page.Conversations, b, ok = cutConversations(b)
	default:
		ok = true
	}
	return b, ok
}

// cutRecord returns the encoded record at the beginning of a page. ok is false if something else is there.
func cutRecord(b []byte) (record, rest []byte, ok bool) {
	if len(b) == 0 || b[0] != pageRecords<<3|byte(protowire.BytesType) {
		return nil, b, false
	}
	record, n := protowire.ConsumeBytes(b[1:])
	if n < 0 {
		return nil, b, false
	}
	return record, b[1+n:], true
}

// countRecords returns the number of records at the beginning of a page.
func countRecords(b []byte) (count int) {
	for _, rest, ok := cutRecord(b); ok; _, rest, ok = cutRecord(rest) {
		count++
	}
	return count
}

func cutRecords(b []byte, aliases bool) (list []*vipkvpb.Record, rest []byte, ok bool) {
	count := countRecords(b)
	if count == 0 {
		return nil, b, true
	}
	records, list := make([]vipkvpb.Record, count), make([]*vipkvpb.Record, count)
	d := recordDecoder{left: len(b), records: count, aliases: aliases}
	for i := range records {
		var encoded []byte
		if encoded, b, _ = cutRecord(b); !d.decode(encoded, &records[i]) {
			return nil, nil, false
		}
		list[i], d.left, d.records = &records[i], len(b), d.records-1
	}
	return list, b, true
}

// recordDecoder has the memory of a page's bodies and strings.
type recordDecoder struct {
	left, records int // the bytes and the number of the records that are not decoded yet
	aliases       bool
	bodies        []byte
	texts         strings.Builder
	annotationRoom
	labels []labelRoom // unused ones
}

func (d *recordDecoder) decode(b []byte, r *vipkvpb.Record) (ok bool) {
	for len(b) > 0 {
		field, kind := b[0]>>3, protowire.Type(b[0]&7) // a longer tag gives an unknown field
		number, n := protowire.ConsumeVarint(b[1:])
		if n < 0 {
			return false
		}
		switch b = b[1+n:]; {
		case kind == protowire.VarintType:
			ok = setNumber(r, field, number)
		case kind == protowire.BytesType && number <= uint64(len(b)):
			ok, b = d.setBytes(r, field, b[:number]), b[number:]
		default:
			ok = false
		}
		if !ok {
			return false
		}
	}
	return true
}

func setNumber(r *vipkvpb.Record, field byte, n uint64) (ok bool) {
	switch field {
	case recordSeq:
		r.Seq = n
	case recordVersion:
		r.Version = n
	case recordClientIDMs:
		r.ClientIdMs = int64(n)
	case recordState:
		r.State = vipkvpb.RecordState(n)
	case recordAppendedVersion:
		r.AppendedVersion = n
	case recordTimeMs:
		r.TimeMs = int64(n)
	case recordErasedBefore:
		r.ErasedBefore = new(n)
	case recordQuiet:
		r.Quiet = n != 0
	default:
		return false
	}
	return true
}

func (d *recordDecoder) setBytes(r *vipkvpb.Record, field byte, value []byte) (ok bool) {
	switch field {
	case recordClientID:
		r.ClientId = d.text(value)
	case recordSender:
		r.Sender = d.text(value)
	case recordLabels:
		return d.decodeLabels(value, r)
	case recordBody:
		r.Body = d.bytes(value)
	case recordAnnotations:
		r.Annotations, ok = d.decodeSet(value)
		return ok
	default:
		return false
	}
	return true
}

// bytes returns b or a copy of it. The result has no spare capacity, so that an append to it copies.
func (d *recordDecoder) bytes(b []byte) []byte {
	if d.aliases {
		return b[:len(b):len(b)]
	}
	if d.bodies == nil {
		d.bodies = make([]byte, 0, d.left)
	}
	at := len(d.bodies)
	d.bodies = append(d.bodies, b...)
	return d.bodies[at:len(d.bodies):len(d.bodies)]
}

// text returns a copy of b. It expects that the remaining records have half as much text again.
func (d *recordDecoder) text(b []byte) string {
	if d.texts.Cap()-d.texts.Len() < len(b) {
		d.texts.Reset()
		d.texts.Grow(min(d.left, (len(b)+len(b)/2)*d.records))
	}
	d.texts.Write(b)
	return d.texts.String()[d.texts.Len()-len(b):]
}

// Package export writes a tenant's keys and streams as lines of JSON, and reads such a file. docs/reference/files.md describes
// the format.
//
// Tenant reads a running cluster with a tenant's credential, and Reader reads a file. Both pass their rows to a Sink,
// which is a Writer or the loader of package load.
package export

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const formatName = "vipkv-export"

// The versions of the format. They differ only in their header, which lets older programs refuse a file before they load a
// row. A file of VersionPlain may have senders too, such as former members, or times that were imported meanwhile.
// Older programs refuse it at the first such line, and so they do with labels, quiet records and private states, of which no head tells.
const (
	VersionPlain         = 1
	VersionConversations = 2 // a stream had members when the export began
	VersionOriginalTimes = 3 // a stream had records with original times when the export began
	VersionAnnotations   = 4 // a stream had been annotated when the export began
)

// Sink receives rows: the keys in order, then the streams in order, each with its records, its head, its own annotation
// if it has one, and its members in order. A record comes with its annotations. It may keep the arguments.
type Sink interface {
	Key(item *vipkvpb.Item) error
	Record(stream []byte, rec *vipkvpb.Record) error
	Head(stream []byte, head *vipkvpb.HeadResponse) error
	Annotation(stream []byte, a *vipkvpb.Annotation) error
	Member(stream []byte, m *vipkvpb.Member) error
}

// Counts says how many rows a file has.
type Counts struct {
	Keys        uint64 `json:"keys"`
	Streams     uint64 `json:"streams"`
	Records     uint64 `json:"records"`
	Members     uint64 `json:"members,omitempty"`
	Annotations uint64 `json:"annotations,omitempty"`
}

// Header is the first line of a file.
type Header struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
	ID      string `json:"id"`        // random; tells a repeated import from that of another file
	At      uint64 `json:"at,string"` // the timestamp of the keys
	// Tenant is the name of the exported tenant. It is empty if the cluster or the program was release 0.3.0 or older.
	Tenant string `json:"tenant,omitempty"`
	Eras   []Era  `json:"eras,omitempty"`
}

// row is a line after the header. Timestamps are strings, because jq and JavaScript round large numbers.
type row struct {
	Type string `json:"type"` // key, record, stream, annotation, member or end

	Key          *string `json:"key,omitempty"`
	KeyBase64    []byte  `json:"key_base64,omitempty"`
	Stream       *string `json:"stream,omitempty"`
	StreamBase64 []byte  `json:"stream_base64,omitempty"`
	Seq          count   `json:"seq,omitempty"`
	ClientID     string  `json:"client_id,omitempty"`
	Sender       string  `json:"sender,omitempty"`
	User         string  `json:"user,omitempty"`
	State        string  `json:"state,omitempty"`
	Value        *string `json:"value,omitempty"` // of a key or an annotation, the body of a record, or a member's data
	ValueBase64  []byte  `json:"value_base64,omitempty"`

	Labels []string `json:"labels,omitempty"`
	Quiet  bool     `json:"quiet,omitempty"`

	Version         uint64  `json:"version,omitempty,string"`
	AppendedVersion uint64  `json:"appended_version,omitempty,string"`
	TimeMs          millis  `json:"time_ms,omitempty"`
	ExpiresMs       millis  `json:"expires_ms,omitempty"`
	FloorSeq        count   `json:"floor_seq,omitempty"`
	LastSeq         count   `json:"last_seq,omitempty"`
	KeepMs          *millis `json:"keep_ms,omitempty"`
	FirstSeq        count   `json:"first_seq,omitempty"`
	ReadSeq         count   `json:"read_seq,omitempty"`
	ReadOnly        bool    `json:"read_only,omitempty"`

	Private *privateRow `json:"private,omitempty"`

	Counts *rowCounts `json:"counts,omitempty"`
}

// stateNames returns the names of the records' states, by their numbers.
func stateNames() []string { return []string{"", "replaced", "redacted"} }

// encode returns b as text if it is UTF-8, and otherwise as the bytes for a field in base64.
func encode(b []byte) (text *string, binary []byte) {
	if !utf8.Valid(b) {
		return nil, b
	}
	return new(string(b)), nil
}

// decode is the inverse of encode.
func decode(field string, text *string, binary []byte) ([]byte, error) {
	if (text == nil) == (binary == nil) {
		return nil, fmt.Errorf("needs either %q or %q", field, field+"_base64")
	}
	if text != nil {
		return []byte(*text), nil
	}
	return binary, nil
}

// Writer is a Sink that writes a file. The file is complete only after End.
type Writer struct {
	out     *bufio.Writer
	encoder *json.Encoder
	counts  Counts
}

// NewWriter begins a file of a tenant whose keys were read at the timestamp at.
func NewWriter(w io.Writer, version int, tenant string, at uint64, eras ...Era) (*Writer, error) {
	out := bufio.NewWriterSize(w, 256<<10)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	return &Writer{out: out, encoder: encoder}, encoder.Encode(Header{formatName, version, rand.Text(), at, tenant, eras})
}

// Key implements Sink.
func (w *Writer) Key(item *vipkvpb.Item) error {
	r := row{Type: "key", Version: item.Version, ExpiresMs: millis(item.ExpiresMs)}
	r.Key, r.KeyBase64 = encode(item.Key)
	r.Value, r.ValueBase64 = encode(item.Value)
	w.counts.Keys++
	return w.encoder.Encode(&r)
}

// Record implements Sink.
func (w *Writer) Record(stream []byte, rec *vipkvpb.Record) error {
	if int(rec.State) >= len(stateNames()) {
		return fmt.Errorf("stream %q: record %d has the unknown state %d: use a newer vipkv", stream, rec.Seq, rec.State)
	}
	r := row{Type: "record", Seq: count(rec.Seq), ClientID: rec.ClientId, Sender: rec.Sender, State: stateNames()[rec.State],
		Version: rec.Version, AppendedVersion: rec.AppendedVersion, TimeMs: millis(rec.TimeMs), Labels: rec.Labels.GetItems(), Quiet: rec.Quiet}
	r.Stream, r.StreamBase64 = encode(stream)
	r.Value, r.ValueBase64 = encode(rec.Body)
	w.counts.Records++
	if err := w.encoder.Encode(&r); err != nil {
		return err
	}
	return w.annotations(stream, rec.Seq, rec.Annotations.GetItems()...)
}

// Head implements Sink.
func (w *Writer) Head(stream []byte, head *vipkvpb.HeadResponse) error {
	r := row{Type: "stream", FloorSeq: count(head.FloorSeq), LastSeq: count(head.LastSeq), Version: head.LastVersion}
	r.Stream, r.StreamBase64 = encode(stream)
	if head.KeepSet {
		r.KeepMs = new(millis(head.KeepMs))
	}
	w.counts.Streams++
	return w.encoder.Encode(&r)
}

// End writes the last line, and returns the counts in it.
func (w *Writer) End() (Counts, error) {
	if err := w.encoder.Encode(row{Type: "end", Counts: new(w.counts.row())}); err != nil {
		return w.counts, err
	}
	return w.counts, w.out.Flush()
}

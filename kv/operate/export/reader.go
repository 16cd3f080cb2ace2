package export

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// lineBytesMax holds a value of 1 MiB in which each byte is escaped.
const lineBytesMax = 8 << 20

// ErrMalformed means that a file is not a complete export.
var ErrMalformed = errors.New("not a valid export")

// Reader reads a file, which may be compressed with gzip.
type Reader struct {
	Header Header

	lines  *bufio.Scanner
	line   int
	counts Counts
	// The newest key and ended stream, and the stream that has records but has not ended, with their numbers.
	key, ended, open []byte
	first, last      count
	timeMs           int64  // of the newest record of the open stream
	timed            bool   // it has a record with an original time
	user             string // the newest member of the ended stream, whose last number is in last

	record   *vipkvpb.Record // the newest one
	previous string          // the type of the previous row
}

// NewReader reads the header of a file.
func NewReader(file io.Reader) (*Reader, error) {
	text, err := input.NewReader(file)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	r := &Reader{lines: bufio.NewScanner(text)}
	r.lines.Buffer(nil, lineBytesMax)
	line, err := r.next()
	if err != nil && err != io.EOF {
		return nil, err
	}
	switch h := &r.Header; {
	case json.Unmarshal(line, h) != nil || h.Format != formatName || h.ID == "":
		return nil, r.malformed(errors.New("the first line is not the header that vipkv export writes"))
	case h.Version < VersionPlain || h.Version > VersionAnnotations:
		return nil, r.malformed(fmt.Errorf("the format has version %d, and this vipkv reads versions %d to %d",
			h.Version, VersionPlain, VersionAnnotations))
	}
	return r, nil
}

func (r *Reader) malformed(err error) error {
	return fmt.Errorf("%w: line %d: %w", ErrMalformed, max(r.line, 1), err)
}

// next returns the next line that is not empty, or io.EOF.
func (r *Reader) next() ([]byte, error) {
	for r.lines.Scan() {
		r.line++
		if line := bytes.TrimSpace(r.lines.Bytes()); len(line) > 0 {
			return line, nil
		}
	}
	if err := r.lines.Err(); err != nil {
		if r.line++; errors.Is(err, bufio.ErrTooLong) {
			err = fmt.Errorf("the line is longer than the limit of %s", input.FormatSize(lineBytesMax))
		}
		return nil, r.malformed(err)
	}
	return nil, io.EOF
}

// Copy passes all rows to sink, or only checks them if sink is nil. It fails unless the file is complete.
func (r *Reader) Copy(sink Sink) (Counts, error) {
	var held func(Sink) error // passes the previous row; a record waits for its annotations
	release := func() error {
		if sink == nil || held == nil {
			return nil
		}
		return held(sink)
	}
	for {
		line, err := r.next()
		if err == io.EOF {
			err = r.malformed(errors.New(`the file is cut off: it has no line of type "end"`))
		}
		if err != nil {
			return r.counts, err
		}
		row, err := parseRow(line)
		if err != nil {
			return r.counts, r.malformed(err)
		}
		if row.Type == "end" {
			if err = r.end(row); err == nil {
				err = release()
			}
			return r.counts, err
		}
		pass, err := r.accept(row)
		if err != nil {
			return r.counts, r.malformed(err)
		}
		if r.previous = row.Type; pass != nil {
			if err := release(); err != nil {
				return r.counts, err
			}
			held = pass
		}
	}
}

func parseRow(line []byte) (*row, error) {
	if !utf8.Valid(line) || input.LoneSurrogate(line) >= 0 { // the decoder would replace the bytes silently
		return nil, errors.New("the text is not valid UTF-8; other bytes belong in a field that ends in _base64")
	}
	d, r := json.NewDecoder(bytes.NewReader(line)), &row{}
	d.DisallowUnknownFields()
	if err := d.Decode(r); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
			return nil, fmt.Errorf("field %q cannot be a JSON %s", wrong.Field, wrong.Value)
		}
		return nil, fmt.Errorf("want one row as a JSON object: %w", err)
	}
	if d.InputOffset() != int64(len(line)) {
		return nil, errors.New("text follows the object")
	}
	if line[0] != '{' {
		return nil, errors.New("want one row as a JSON object")
	}
	if name := input.RepeatedField(line); name != nil { // the decoder keeps only the last value
		return nil, fmt.Errorf("field %.80q appears twice", name)
	}
	return r, nil
}

func (r *Reader) end(row *row) error {
	switch {
	case r.open != nil:
		return r.malformed(fmt.Errorf(`stream %q has no line of type "stream"`, r.open))
	case row.Counts == nil || *row.Counts != r.counts.row():
		return r.malformed(fmt.Errorf("the file has %d keys, %d streams, %d records, %d annotations and %d members, but its last line has other counts",
			r.counts.Keys, r.counts.Streams, r.counts.Records, r.counts.Annotations, r.counts.Members))
	}
	if _, err := r.next(); err != io.EOF {
		return cmp.Or(err, r.malformed(errors.New(`text follows the line of type "end"`)))
	}
	return nil
}

// accept checks a row and its position, counts it, and returns the call that passes it to a sink.
func (r *Reader) accept(row *row) (func(Sink) error, error) {
	switch row.Type {
	case "key":
		return r.acceptKey(row)
	case "annotation":
		return r.acceptAnnotation(row)
	case "member":
		return r.acceptMember(row)
	case "record", "stream":
	default:
		return nil, fmt.Errorf("unknown type %q", row.Type)
	}
	name, err := decode("stream", row.Stream, row.StreamBase64)
	switch {
	case err != nil:
		return nil, err
	case r.open != nil && !bytes.Equal(r.open, name):
		return nil, fmt.Errorf(`stream %q has no line of type "stream"`, r.open)
	case bytes.Compare(name, r.ended) <= 0:
		return nil, fmt.Errorf("the name of stream %q is empty, repeated or out of order", name)
	case row.Type == "record":
		return r.acceptRecord(name, row)
	case row.LastSeq == 0,
		r.open == nil && row.FloorSeq != row.LastSeq+1,
		r.open != nil && (row.FloorSeq != r.first || row.LastSeq != r.last):
		return nil, fmt.Errorf("stream %q must have exactly the records %d to %d", name, row.FloorSeq, row.LastSeq)
	}
	head := &vipkvpb.HeadResponse{Exists: true, FloorSeq: uint64(row.FloorSeq), LastSeq: uint64(row.LastSeq), LastVersion: row.Version}
	if row.KeepMs != nil {
		head.KeepMs, head.KeepSet = int64(*row.KeepMs), true
	}
	r.open, r.ended, r.last, r.user = nil, name, row.LastSeq, ""
	r.counts.Streams++
	return func(s Sink) error { return s.Head(name, head) }, nil
}

func (r *Reader) acceptKey(row *row) (func(Sink) error, error) {
	key, keyErr := decode("key", row.Key, row.KeyBase64)
	value, valueErr := decode("value", row.Value, row.ValueBase64)
	if err := cmp.Or(keyErr, valueErr); err != nil {
		return nil, err
	}
	if bytes.Compare(key, r.key) <= 0 || r.open != nil || r.ended != nil {
		return nil, fmt.Errorf("key %q is empty, repeated or out of order", key)
	}
	r.key = key
	r.counts.Keys++
	item := &vipkvpb.Item{Key: key, Value: value, Version: row.Version, ExpiresMs: int64(row.ExpiresMs)}
	return func(s Sink) error { return s.Key(item) }, nil
}

func (r *Reader) acceptRecord(stream []byte, row *row) (func(Sink) error, error) {
	body, err := decode("value", row.Value, row.ValueBase64)
	state := vipkvpb.RecordState(slices.Index(stateNames(), row.State))
	switch {
	case err != nil:
		return nil, err
	case state < 0:
		return nil, fmt.Errorf("unknown state %q", row.State)
	case state == vipkvpb.RecordState_RECORD_REDACTED && len(body) > 0:
		return nil, errors.New("a redacted record has a value")
	case row.Seq == 0 || r.open != nil && row.Seq != r.last+1:
		return nil, fmt.Errorf("stream %q: record %d is not the next one", stream, row.Seq)
	case r.open == nil:
		r.open, r.first, r.timeMs, r.timed = stream, row.Seq, 0, false
	}
	if err := cmp.Or(r.acceptTime(row), checkLabels(row, state)); err != nil {
		return nil, fmt.Errorf("stream %q: record %d: %w", stream, row.Seq, err)
	}
	r.last = row.Seq
	r.counts.Records++
	rec := &vipkvpb.Record{Seq: uint64(row.Seq), ClientId: row.ClientID, Sender: row.Sender, Body: body, State: state,
		Version: row.Version, AppendedVersion: row.AppendedVersion, TimeMs: int64(row.TimeMs), Labels: label.Set(row.Labels), Quiet: row.Quiet}
	r.record = rec
	return func(s Sink) error { return s.Record(stream, rec) }, nil
}

// checkLabels fails unless a record may have the labels of its row.
func checkLabels(row *row, state vipkvpb.RecordState) error {
	switch {
	case label.RootOf(row.Labels) >= uint64(row.Seq):
		return errors.New("it replies to a record that does not precede it")
	case state == vipkvpb.RecordState_RECORD_REDACTED && len(row.Labels) > len(label.AfterRedaction(row.Labels)):
		return errors.New("a redacted record has another label than that of its thread")
	}
	return label.Check("labels", row.Labels...)
}

// acceptTime fails if original times would make the times of a stream fall. Retention relies on their order.
func (r *Reader) acceptTime(row *row) error {
	// A record without a version gets the time of the load.
	appendedMs := cmp.Or(proto.Timestamp(cmp.Or(row.AppendedVersion, row.Version)).Physical(), math.MaxInt64)
	ms := cmp.Or(int64(row.TimeMs), appendedMs)
	switch r.timed = r.timed || row.TimeMs != 0; {
	case ms < 0 || ms > appendedMs:
		return errors.New("time_ms is negative, or lies after the record's append")
	case r.timed && ms < r.timeMs:
		return errors.New("its time lies before that of the previous record")
	}
	r.timeMs = ms
	return nil
}

package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const bodyBytesMax = 1 << 20 // the limit of a record

// message is one object or row of the file.
type message struct {
	line         int    // the line on which it begins, from 1
	position     uint64 // its number within the conversation, from 1; set by stream.add
	tenant       string
	conversation string
	clientID     string
	body         []byte // compact JSON: from, ts, text, and further fields by name
	// verbatim is the body with ts as the file has it, if that is a JSON integer in a unit other than seconds. Streams
	// that were imported without the conversion hold this body (I3).
	verbatim []byte
}

// memoryBytes returns the approximate number of bytes of memory that the message occupies.
func (m *message) memoryBytes() int64 {
	const overheadBytes = 256
	return int64(len(m.tenant)+len(m.conversation)+len(m.clientID)+len(m.body)+len(m.verbatim)) + overheadBytes
}

// field is a field of an object, or a cell of a row.
type field struct {
	name string
	text string          // the content of a cell or a string
	raw  json.RawMessage // the JSON value; nil for a cell
}

// isText reports whether the field is a cell or a JSON string.
func (f field) isText() bool { return f.raw == nil || f.raw[0] == '"' }

func fieldNames() []string {
	return []string{"tenant", "conversation", "from", "client_id", "ts", "text"}
}

// knownName returns the member of fieldNames that name stands for, or "". Case does not matter, and client_id may be
// written as "client id" or clientId.
func knownName(name string) string {
	switch name = strings.ToLower(strings.TrimSpace(name)); name {
	case "client id", "client-id", "clientid":
		return "client_id"
	}
	if slices.Contains(fieldNames(), name) {
		return name
	}
	return ""
}

// message makes a message of the fields that begin on a line, and passes it to r.emit.
func (r *reader) message(line int, fields []field) error {
	known, extra, err := r.sortFields(fields)
	if err != nil && slices.ContainsFunc(fields, func(f field) bool { return f.name == "format" && f.text == "vipkv-export" }) {
		return &Error{Malformed, "the file is the output of vipkv export", "give --format export, and the new tenant's name with --as"}
	}
	if err != nil {
		return malformed(line, "%v", err)
	}
	m, from, text := message{line: line}, "", ""
	for _, f := range []struct {
		name  string
		value *string
		max   int // maximum length in bytes; 0: the field has no limit of its own, and may be empty
	}{
		{"tenant", &m.tenant, 63}, {"conversation", &m.conversation, 1024}, {"client_id", &m.clientID, 256},
		{"from", &from, 0}, {"text", &text, 0},
	} {
		switch *f.value, err = known[f.name].string(); {
		case err != nil:
			return malformed(line, "field %q %v", f.name, err)
		case f.max > 0 && *f.value == "":
			return malformed(line, "field %q is empty", f.name)
		case f.max > 0 && len(*f.value) > f.max:
			return malformed(line, "field %q has %d bytes, the limit is %d", f.name, len(*f.value), f.max)
		}
	}
	if invalid, ok := errors.AsType[*rpcerr.InvalidArgumentError](tenant.CheckName(m.tenant)); ok {
		return &Error{Invalid, fmt.Sprintf("line %d: tenant %q: %v", line, m.tenant, invalid), ""}
	}
	r.checkSpelling(m)
	ts, err := r.seconds(line, known["ts"])
	if err != nil {
		return malformed(line, `field "ts": %v`, err)
	}
	if m.body, err = encodeBody(from, ts, text, extra); err != nil {
		return malformed(line, "%v", err)
	}
	if n, err := strconv.ParseInt(string(known["ts"].raw), 10, 64); err == nil && n != ts {
		m.verbatim, _ = encodeBody(from, n, text, extra) // fails only for a body that no stream can hold
	}
	return r.emit(m)
}

// checkSpelling warns if the name of a message's conversation looks like another name of the file. Names are bytes, so
// the two become different streams.
func (r *reader) checkSpelling(m message) {
	looks := [2]string{m.tenant, norm.NFC.String(strings.TrimSpace(m.conversation))}
	if first, ok := r.spellings[looks]; !ok {
		r.spellings[looks] = m.conversation
	} else if first != m.conversation {
		r.warn(m.line, "the conversation differs from an earlier one only in space or in how an accent is encoded, "+
			"and becomes a stream of its own")
	}
}

// sortFields separates the fields of fieldNames, which must all be there, from the further fields to keep.
func (r *reader) sortFields(fields []field) (known map[string]field, extra map[string]any, err error) {
	known, extra = make(map[string]field, len(fields)), make(map[string]any)
	var unknown []string
	for _, f := range fields {
		name := knownName(f.name)
		if _, twice := known[name]; twice || extra[f.name] != nil {
			return nil, nil, fmt.Errorf("field %.80q appears twice", f.name)
		}
		switch {
		case name != "":
			known[name] = f
			continue
		case r.extra == ExtraKeep && f.isText():
			extra[f.name] = f.text
		case r.extra == ExtraKeep:
			extra[f.name] = f.raw
		}
		unknown = append(unknown, f.name)
	}
	for _, name := range fieldNames() {
		if _, ok := known[name]; !ok {
			if len(unknown) > 0 {
				return nil, nil, fmt.Errorf("no field %q, but one named %.80q", name, unknown[0])
			}
			return nil, nil, fmt.Errorf("no field %q", name)
		}
	}
	if len(unknown) > 0 && r.extra == ExtraRefuse {
		return nil, nil, fmt.Errorf("unknown field %.80q; --extra keep stores further fields in the body, "+
			"and --extra drop leaves them out", unknown[0])
	}
	return known, extra, nil
}

// string returns the field's text, or the digits of a whole number.
func (f field) string() (string, error) {
	switch raw := string(f.raw); {
	case f.isText():
		return f.text, nil
	case raw == "null":
		return "", errors.New("is null; it must be a string")
	case strings.Trim(raw, "-0123456789") == "":
		return raw, nil
	default:
		return "", fmt.Errorf("is %.40s; it must be a string, in double quotes", raw)
	}
}

// seconds converts the field ts to whole seconds since 1970.
func (r *reader) seconds(line int, f field) (int64, error) {
	text := strings.TrimSpace(f.text)
	if !f.isText() {
		if text = string(f.raw); text == "null" {
			return 0, errors.New("it is null")
		}
		if x, err := strconv.ParseFloat(text, 64); err == nil && strings.ContainsAny(text, "eE") {
			text = strconv.FormatFloat(x, 'f', -1, 64)
		}
	}
	if len(text) > 80 {
		return 0, fmt.Errorf("%.80q is not a time", text)
	}
	whole, _, _ := strings.Cut(text, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	_, unit := input.UnixTime(n)
	if err == nil && whole == text && unit == 0 {
		// A JSON integer is stored as it is. As text, a short number is more likely a date such as 20231114.
		if !f.isText() && n >= 1e10 {
			r.warn(line, "ts is stored as it is, but it is not a plausible number of seconds since 1970")
		}
		if !f.isText() || (n >= 1e8 && n < 1e9) {
			return n, nil
		}
	}
	t, err := input.ParseTimeIn(text, r.zone)
	switch {
	case errors.Is(err, input.ErrNoZone):
		return 0, fmt.Errorf("%q has no time zone; give it with --time-zone, such as UTC or Europe/Paris", text)
	case err != nil:
		return 0, err
	case unit != 0 && unit < time.Second:
		name := map[time.Duration]string{time.Millisecond: "milli", time.Microsecond: "micro", time.Nanosecond: "nano"}
		r.warn(line, "ts is in "+name[unit]+"seconds; it is stored in whole seconds")
	case t.Nanosecond() != 0:
		r.warn(line, "ts has a fraction of a second; it is stored in whole seconds")
	}
	return t.Unix(), nil
}

// encodeBody returns the body of a record (I3).
func encodeBody(from string, ts int64, text string, extra map[string]any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(struct {
		From string `json:"from"`
		TS   int64  `json:"ts"`
		Text string `json:"text"`
	}{from, ts, text})
	if err == nil && len(extra) > 0 { // join the two objects
		end := b.Len() - len("}\n")
		b.Truncate(end)
		if err = e.Encode(extra); err == nil {
			b.Bytes()[end] = ','
		}
	}
	if err != nil {
		return nil, err
	}
	body := bytes.TrimSuffix(b.Bytes(), []byte("\n"))
	if len(body) > bodyBytesMax {
		return nil, fmt.Errorf("the message has %d bytes, the limit of a record is %d", len(body), bodyBytesMax)
	}
	return body, nil
}

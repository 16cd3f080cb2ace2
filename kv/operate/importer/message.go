package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

const bodyBytesMax = 1 << 20 // the limit of a record

// notErasable ends the warnings about a record without a sender.
const notErasable = "erasing the author will not reach it"

// message is one object or row of the file.
type message struct {
	file         string // see source.file
	line         int    // the line on which it begins, from 1
	position     uint64 // its number within the conversation, from 1; set by stream.add
	tenant       string
	conversation string
	clientID     string
	body         []byte // compact JSON: from, ts, text, and further fields by name
	// verbatim is the body with ts as the file has it, if that is a JSON integer in a unit other than seconds, or a
	// local time that occurs twice. Streams that were imported without the conversion hold this body (I3).
	verbatim   []byte
	verbatimMs int64 // the original time that goes with it, if that differs; otherwise 0

	sender string // empty: the record gets none
	timeMs int64  // its original time; 0: the record gets none
	sentMs int64  // its time, also if the record gets none
	// mayChange is true if another export can have the message with another body, as after an edit or a reaction.
	mayChange bool
	// fromEdit is true if the export has only an edit of the message, which may be far older than the export.
	fromEdit bool
	// members is not nil if this is no message, but the end of a conversation. They are ordered by user.
	members []client.Member
	left    *departures // at the end of a chat of an export
	// At the end of a conversation, title is its annotation, and formerTitle that of the previous import. Both may be nil.
	title, formerTitle []byte

	thread    thread
	reactions []reaction // ordered by user
	// withReactors is the body with the users who have reacted, or nil if there are none. A cluster without annotations gets it.
	withReactors []byte
	outdated     []digest // of the bodies that earlier imports may have stored, and that Config.Clean replaces (I3)
}

// needsImport reports whether the record has more than Append stores.
func (m *message) needsImport() bool { return m.timeMs != 0 || m.sender != "" || m.thread.rootSeq != 0 }

// hasBody reports whether the body of a record is that of the message.
func (m *message) hasBody(body digest) bool {
	return body == digestOf(m.body) || m.verbatim != nil && body == digestOf(m.verbatim) || slices.Contains(m.outdated, body)
}

func (m *message) place() string { return place(m.file, m.line) }

func (m *message) where() string { return describeStream(m.place(), m.tenant, m.conversation) }

func describeStream(place, tenant, conversation string) string {
	return fmt.Sprintf("%s: conversation %q of tenant %q", place, conversation, tenant)
}

// memoryBytes returns the approximate number of bytes of memory that the message occupies.
func (m *message) memoryBytes() int64 {
	const overheadBytes, memberBytes = 768, 160 // the former includes a stream, which may have only this message
	n := len(m.tenant) + len(m.conversation) + len(m.clientID) + len(m.sender) + len(m.thread.root) + cap(m.body) + cap(m.verbatim)
	n += cap(m.withReactors) + cap(m.title) + cap(m.formerTitle) + (userBytesMax+reactionBytesMax)*len(m.reactions)
	if m.left != nil {
		n += memberBytes / 4 * (len(m.left.users) + len(m.left.names))
	}
	return int64(n+memberBytes*len(m.members)) + overheadBytes
}

// field is a field of an object, or a cell of a row.
type field struct {
	name string
	text string          // the content of a cell or a string
	raw  json.RawMessage // the JSON value; nil for a cell
}

// isText reports whether the field is a cell or a JSON string.
func (f field) isText() bool { return f.raw == nil || f.raw[0] == '"' }

// value returns the field as a part of a body.
func (f field) value() any {
	if f.isText() {
		return f.text
	}
	return f.raw
}

// inBody reports whether every body has a field of this name.
func inBody(name string) bool { return name == "from" || name == "ts" || name == "text" }

// message makes a message of the fields that begin on a line, and passes it on.
func (r *reader) message(line int, fields []field) error {
	known, extra, err := r.sortFields(fields)
	if err != nil && slices.ContainsFunc(fields, func(f field) bool { return f.name == "format" && f.text == "vipkv-export" }) {
		r.problemsMax = 0 // each further line would be bad too
		return &Error{Malformed, "the file is the output of vipkv export", "give --format export, and the new tenant's name with --as"}
	}
	if err != nil {
		return r.malformed(line, "%v", err)
	}
	m, from, text := message{file: r.file, line: line}, "", ""
	for _, f := range []struct {
		name  string
		value *string
	}{{"tenant", &m.tenant}, {"conversation", &m.conversation}, {"client_id", &m.clientID}, {"from", &from}, {"text", &text}} {
		value, err := known[f.name].string()
		if err != nil {
			return r.malformed(line, "field %q %v", f.name, err)
		}
		given := r.given(f.name)
		if given != "" && value != "" && value != given {
			return &Error{Invalid, fmt.Sprintf("%s: the file has the %s %.80q, but --%[2]s is %[4]q", m.place(), f.name, value, given),
				"leave out --" + f.name}
		}
		*f.value = strings.Clone(cmp.Or(value, given)) // a cell keeps its whole row in memory
	}
	if r.makeIDs && m.clientID != "" {
		return &Error{Invalid, fmt.Sprintf("%s: the file has the client id %.80q, but --make-ids is for files without ids", m.place(), m.clientID),
			"leave out --make-ids"}
	}
	if err := r.checkNames(m); err != nil {
		return err
	}
	ts, at, err := r.seconds(line, known["ts"])
	if err != nil {
		return r.malformed(line, `field "ts": %v`, err)
	}
	if m.body, err = encodeBody(from, ts, text, extra); err != nil {
		return r.malformed(line, "%v", err)
	}
	if n, err := strconv.ParseInt(string(known["ts"].raw), 10, 64); err == nil && n != ts {
		m.verbatim, _ = encodeBody(from, n, text, extra) // fails only for a body that no stream can hold
	}
	if hasNeedlessPoint(from) || hasNeedlessPoint(m.clientID) {
		r.warn(line, "from or client_id is a whole number with .0, as some tools write it; it is stored so, and 12.0 is another id than 12")
	}
	if m.sentMs = at.UnixMilli(); len(from) <= userBytesMax {
		m.sender = from
	} else {
		r.warn(line, fmt.Sprintf("from is longer than the %d bytes of a user's id, so the record gets no sender; %s", userBytesMax, notErasable))
	}
	if text == "" {
		r.warn(line, emptyWarning)
	}
	for _, value := range extra {
		if raw, ok := value.(json.RawMessage); ok && bytes.Contains(raw, []byte(strconv.Quote(known["text"].name))) {
			r.warn(line, "a further field seems to quote another message, and stays in the body; "+notErasable)
		}
	}
	if r.sort {
		return r.seen.sorter.add(m, at)
	}
	return r.passInOrder(m, at)
}

func hasNeedlessPoint(id string) bool {
	digits, cut := strings.CutSuffix(id, ".0")
	return cut && digits != "" && strings.Trim(digits, "0123456789") == ""
}

// sortFields separates the fields of fieldNames, of which the required ones must be there, from the further fields to keep.
func (r *reader) sortFields(fields []field) (known map[string]field, extra map[string]any, err error) {
	known, extra = make(map[string]field, len(fieldNames())), make(map[string]any)
	var unknown []string
	for _, f := range fields {
		name := r.columns.field(f.name)
		if _, twice := known[name]; twice || extra[f.name] != nil {
			return nil, nil, fmt.Errorf("field %.80q appears twice", f.name)
		}
		switch {
		case name != "":
			known[name] = f
			continue
		case r.extra == ExtraKeep && inBody(f.name):
			return nil, nil, fmt.Errorf("field %q cannot be kept, because --map gives its name to another one", f.name)
		case r.extra == ExtraKeep:
			extra[f.name] = f.value()
		}
		unknown = append(unknown, f.name)
	}
	for _, field := range fieldNames() {
		if _, ok := known[field]; ok || r.isOptional(field) {
			continue
		}
		name, remedy := r.missing(field)
		switch len(unknown) {
		case 0:
			return nil, nil, fmt.Errorf("no field %q; %s", name, remedy)
		case 1:
			return nil, nil, fmt.Errorf("no field %q, but one named %.80q; %s", name, unknown[0], remedy)
		}
		return nil, nil, fmt.Errorf("no field %q, but %s; %s", name, listed(unknown), remedy)
	}
	if len(unknown) > 0 && r.extra == ExtraRefuse {
		return nil, nil, fmt.Errorf("unknown field %.80q; --extra keep stores further fields in the body, "+
			"and --extra drop leaves them out", unknown[0])
	}
	return known, extra, nil
}

// string returns the field's text, or the digits of a whole number.
func (f field) string() (string, error) {
	if f.isText() {
		return f.text, nil
	}
	switch raw := string(f.raw); {
	case raw == "null":
		return "", errors.New("is null; it must be a string")
	case raw[0] == '{':
		return "", fmt.Errorf("is an object; name one of its fields with --map, such as %.80s.id", f.name)
	case strings.Trim(raw, "-0123456789") == "":
		return raw, nil
	default:
		return "", fmt.Errorf("is %.40s; it must be a string, in double quotes", strings.Join(strings.Fields(raw[:min(len(raw), 400)]), " "))
	}
}

// seconds converts the field ts to whole seconds since 1970, and to the exact time.
func (r *reader) seconds(line int, f field) (ts int64, t time.Time, err error) {
	text := strings.TrimSpace(f.text)
	if !f.isText() {
		if text = string(f.raw); text == "null" {
			return 0, t, errors.New("it is null")
		}
		if x, err := strconv.ParseFloat(text, 64); err == nil && strings.ContainsAny(text, "eE") {
			text = strconv.FormatFloat(x, 'f', -1, 64)
		}
	}
	if len(text) > 80 {
		return 0, t, fmt.Errorf("%.80q is not a time", text)
	}
	whole, _, _ := strings.Cut(text, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	_, unit := input.UnixTime(n)
	if r.timeFormat != nil && r.timeFormat.pattern.MatchString(text) { // such as 20231114
		unit = 0
	} else if err == nil && whole == text && unit == 0 {
		// A JSON integer is stored as it is. As text, a short number is more likely a date such as 20231114.
		if !f.isText() && n >= 1e10 {
			r.warn(line, "ts is stored as it is, but it is not a plausible number of seconds since 1970")
		}
		if !f.isText() || (n >= 1e8 && n < 1e9) {
			return n, time.Unix(n, 0), nil
		}
	}
	t, err = r.dates.parse(line, text, r.timeFormat, r.zone)
	switch {
	case errors.Is(err, input.ErrNoZone):
		return 0, t, fmt.Errorf("%q has no time zone; give it with --time-zone, such as UTC or Europe/Paris", text)
	case err != nil:
		return 0, t, err
	case unit != 0 && unit < time.Second:
		name := map[time.Duration]string{time.Millisecond: "milli", time.Microsecond: "micro", time.Nanosecond: "nano"}
		r.warn(line, "ts is in "+name[unit]+"seconds; it is stored in whole seconds")
	case t.Nanosecond() != 0:
		r.warn(line, "ts has a fraction of a second; it is stored in whole seconds")
	}
	return t.Unix(), t, nil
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

package httpapi

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	ifMatch        = "If-Match"
	ifNoneMatch    = "If-None-Match"
	idempotencyKey = "Idempotency-Key"
)

// options reads the parameters and headers of a request. Its methods return zero values for what is absent or
// malformed. finish then reports the first error, and whatever the route has not asked for (I2).
type options struct {
	query  url.Values
	header http.Header
	asked  []string // names of parameters and headers; empty if the request has none of them
	err    error
}

func newOptions(r *http.Request) options {
	o := options{header: r.Header}
	if r.URL.RawQuery != "" {
		var err error
		if o.query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
			o.refuse("query", err.Error())
		}
	}
	return o
}

func (o *options) refuse(name, reason string) {
	if o.err == nil {
		o.err = rpcerr.Invalid(name, shorten(reason))
	}
}

// finish returns the first error. writes is true if the request may change something.
func (o *options) finish(writes bool) error {
	if len(o.query) > 0 {
		for _, name := range slices.Sorted(maps.Keys(o.query)) {
			if known := o.parameters(); !slices.Contains(known, name) {
				o.refuse("query", fmt.Sprintf("unknown parameter %.64q; this route takes %v", name, known))
			}
		}
	}
	for _, name := range []string{ifMatch, ifNoneMatch, idempotencyKey, "If-Unmodified-Since", "Content-Range"} {
		if writes && o.header[name] != nil && !slices.Contains(o.asked, name) {
			o.refuse(name, "this route does not support the header")
		}
	}
	return o.err
}

// parameters returns the names of the parameters that the route has asked for.
func (o *options) parameters() []string {
	return slices.DeleteFunc(slices.Clone(o.asked), func(name string) bool { return o.header[name] != nil })
}

func (o *options) single(name string, values []string) (string, bool) {
	o.asked = append(o.asked, name)
	if len(values) > 1 {
		o.refuse(name, "is given more than once")
	}
	if len(values) == 0 {
		return "", false
	}
	return values[0], true
}

// text returns a parameter, and whether it is present.
func (o *options) text(name string) (string, bool) {
	if len(o.query) == 0 {
		return "", false
	}
	return o.single(name, o.query[name])
}

// headerText returns a header, and whether it is present.
func (o *options) headerText(name string) (string, bool) {
	if o.header[name] == nil {
		return "", false
	}
	return o.single(name, o.header[name])
}

// unicode returns a parameter that must be UTF-8.
func (o *options) unicode(name string) string {
	text, _ := o.text(name)
	return o.checkUnicode(name, text)
}

// unicodeList returns the values of a parameter that may be repeated, and must be UTF-8.
func (o *options) unicodeList(name string) (texts []string) {
	if len(o.query) > 0 {
		o.asked = append(o.asked, name)
	}
	for _, text := range o.query[name] {
		texts = append(texts, o.checkUnicode(name, text))
	}
	return texts
}

func (o *options) checkUnicode(name, text string) string {
	if !utf8.ValidString(text) {
		o.refuse(name, "is not UTF-8")
		return ""
	}
	return text
}

func (o *options) bytes(name string) []byte {
	text, _ := o.text(name)
	return []byte(text)
}

// number returns a parameter that is an unsigned integer of the given bits.
func (o *options) number(name string, bits int) uint64 {
	text, ok := o.text(name)
	if !ok {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, bits)
	if err != nil {
		o.refuse(name, fmt.Sprintf("%.64q is not a whole number from 0 to 2^%d-1", text, bits))
	}
	return n
}

// flag returns a parameter that is true, false, or without a value, which means true.
func (o *options) flag(name string) bool {
	text, ok := o.text(name)
	if ok && text != "" && text != "true" && text != "false" {
		o.refuse(name, fmt.Sprintf("%.64q is neither true nor false", text))
	}
	return ok && text != "false"
}

// millis returns a parameter that is a duration, in milliseconds.
func (o *options) millis(name string) int64 {
	text, ok := o.text(name)
	if !ok {
		return 0
	}
	d, err := input.ParseDuration(text)
	if err != nil || d < time.Millisecond {
		o.refuse(name, fmt.Sprintf("%.64q is not a duration of at least 1ms, such as 90s or 7d", text))
	}
	return d.Milliseconds()
}

// time returns a parameter that is a point in time, or the zero time if it is absent.
func (o *options) time(name string) time.Time {
	text, ok := o.text(name)
	if !ok {
		return time.Time{}
	}
	at, err := input.ParseTime(text)
	if err != nil {
		o.refuse(name, fmt.Sprintf("%.64q is not a time such as 2026-12-27T09:30:00Z or -5m", text))
	}
	return at
}

// encodeToken returns a token as text that needs no escaping in a URL.
func encodeToken(token []byte) string { return base64.RawURLEncoding.EncodeToString(token) }

// decodeToken is the inverse of encodeToken. name is the parameter or header that holds the text.
func (o *options) decodeToken(name, text string) []byte {
	token, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		o.refuse(name, "is not a token of an earlier answer")
	}
	return token
}

func (o *options) token(name string) []byte {
	text, _ := o.text(name)
	return o.decodeToken(name, text)
}

// lastEventID returns the id with which a watch reconnects, or "", and the name under which it has come. Polyfills of
// EventSource send a parameter instead of the header.
func (o *options) lastEventID() (name, id string) {
	id, _ = o.text("lastEventId")
	if inHeader := o.header.Get("Last-Event-ID"); inHeader != "" {
		return "Last-Event-ID", inHeader
	}
	return "lastEventId", id
}

// requestID returns the id in Idempotency-Key, or nil.
func (o *options) requestID() *vipkvpb.RequestId {
	text, ok := o.headerText(idempotencyKey)
	if !ok {
		return nil
	}
	id, err := hex.DecodeString(strings.ReplaceAll(strings.Trim(text, `"`), "-", ""))
	if err == nil {
		_, err = reqid.Parse(id)
	}
	if err != nil {
		o.refuse(idempotencyKey, "must be a UUID of version 7")
	}
	return &vipkvpb.RequestId{Id: id}
}

func entityTag(version uint64) string { return `"` + strconv.FormatUint(version, 10) + `"` }

// ifVersion returns the version in the If-Match of a write, or 0 if there is no such header.
func (o *options) ifVersion() uint64 {
	text, ok := o.headerText(ifMatch)
	if !ok {
		return 0
	}
	version, err := strconv.ParseUint(strings.Trim(text, `"`), 10, 64)
	if err != nil || version == 0 {
		o.refuse(ifMatch, "must be one ETag of the key; to write a key that does not exist, use If-None-Match: *")
	}
	return version
}

// ifAbsent reports whether a write has If-None-Match: *.
func (o *options) ifAbsent() bool {
	text, ok := o.headerText(ifNoneMatch)
	if ok && text != "*" {
		o.refuse(ifNoneMatch, "must be * in a write")
	}
	return ok
}

// matches reports whether the entity tags in a header of a read include the version.
func matches(header []string, version uint64) bool {
	for tag := range strings.SplitSeq(strings.Join(header, ","), ",") {
		tag = strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`)
		if tag == "*" || tag == strconv.FormatUint(version, 10) {
			return true
		}
	}
	return false
}

// shorten cuts a text that may repeat a part of the request.
func shorten(text string) string {
	const limit = 300
	if len(text) > limit {
		text = text[:limit] + "..."
	}
	return strings.ToValidUTF8(text, "?")
}

package client

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"strings"
	"unicode/utf8"
)

const (
	recordBytesMax    = 1 << 20 // the cluster's limit
	deadErrorBytesMax = 4 << 10
)

// DeadLetter is the body of a record in a dead-letter stream, as JSON. It describes a change that a consumer has given up
// on (see FailurePolicy). It has a copy of the change's data, which a redaction of the original does not remove.
type DeadLetter struct {
	Cursor   string `json:"cursor"` // of the consumer
	Error    string `json:"error"`
	Attempts int    `json:"attempts"`

	Kind    string `json:"kind"` // see ChangeKind.String
	Version uint64 `json:"version,string"`
	Key     string `json:"key,omitempty"`
	Stream  string `json:"stream,omitempty"`
	Seq     uint64 `json:"seq,omitempty"`  // of the record
	Data    string `json:"data,omitempty"` // the value or the body
	// User is the sender of the record, or the user of a change of a member or a cursor. For a member, Data is its
	// data. For a cursor, Seq is the read cursor. For an annotation, User is its owner, and Data is empty if it was deleted.
	User    string `json:"user,omitempty"`
	Removed bool   `json:"removed,omitempty"` // see Change.Removed
	// DataFollows is true if the data is too large for this record. The next record has it as its body.
	DataFollows bool `json:"data_follows,omitempty"`
	// Encoding is "base64" if Cursor, Key, Stream and Data are in base64, because one of them is not UTF-8.
	Encoding string `json:"encoding,omitempty"`
}

// deadLetterRecords returns the records for the only change of a failure.
func deadLetterRecords(cursor []byte, failure *BatchError) ([]Record, error) {
	c, cause := failure.Changes[0], failure.Err.Error()
	data := c.Value
	if c.Kind == ChangeMember {
		data = c.Member.Data
	} else if c.Kind == ChangeAnnotation {
		data = c.Annotation.Value
	} else if c.Stream != "" {
		data = c.Record.Body
	}
	letter := DeadLetter{Error: strings.ToValidUTF8(cause[:min(len(cause), deadErrorBytesMax)], "?"), Attempts: failure.Attempts,
		Kind: c.Kind.String(), Version: c.Version, Seq: cmp.Or(c.Record.Seq, c.Member.ReadSeq, c.Annotation.Seq),
		User: cmp.Or(c.Record.Sender, c.Member.User, c.Annotation.User), Removed: c.Removed}
	encode := func(b []byte) string { return string(b) }
	if !utf8.Valid(cursor) || !utf8.Valid(c.Key) || !utf8.ValidString(c.Stream) || !utf8.Valid(data) {
		letter.Encoding, encode = "base64", base64.StdEncoding.EncodeToString
	}
	letter.Cursor, letter.Key, letter.Stream, letter.Data = encode(cursor), encode(c.Key), encode([]byte(c.Stream)), encode(data)
	body, err := json.Marshal(letter)
	if err != nil || len(body) <= recordBytesMax {
		return []Record{{Body: body}}, err
	}
	letter.Data, letter.DataFollows = "", true
	body, err = json.Marshal(letter)
	return []Record{{Body: body}, {Body: data}}, err
}

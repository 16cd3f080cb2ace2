package data

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

// commitFile is the JSON document that commitHelp describes. Numbers stay undecoded, because they may be strings.
type commitFile struct {
	Conditions []commitCondition `json:"conditions"`
	Mutations  []commitMutation  `json:"mutations"`
	Appends    []commitAppend    `json:"appends"`
}

type commitCondition struct {
	commitKey
	Version     json.RawMessage `json:"version"`
	VersionText json.RawMessage `json:"version_text"` // replaces Version, which may have been rounded
}

type commitMutation struct {
	commitKey
	Value         *string         `json:"value"`
	ValueEncoding string          `json:"value_encoding"`
	TTLMillis     json.RawMessage `json:"ttl_ms"`
	Delete        bool            `json:"delete"`
	Add           json.RawMessage `json:"add"`
	SetMax        json.RawMessage `json:"set_max"`
}

type commitAppend struct {
	Stream        string          `json:"stream"`
	ExpectLastSeq json.RawMessage `json:"expect_last_seq"`
	Records       []struct {
		ClientID     string  `json:"client_id"`
		Body         *string `json:"body"`
		BodyEncoding string  `json:"body_encoding"`
	} `json:"records"`
}

type commitKey struct {
	Key         *string `json:"key"`
	KeyEncoding string  `json:"key_encoding"`
}

func parseCommit(b []byte) (t client.Transaction, err error) {
	var file commitFile
	if len(b) > commitFileBytesMax {
		return t, fmt.Errorf("the document is longer than %s", cli.Size(commitFileBytesMax))
	}
	if b, err = input.Text(b); err != nil {
		return t, err
	}
	if err := checkCommitSize(b); err != nil {
		return t, err
	}
	if err := input.DecodeJSON(b, &file); err != nil {
		return t, err
	}
	if err := checkLossless(b); err != nil {
		return t, err
	}
	fail := func(kind string, i int, err error) error {
		return fmt.Errorf("line %d: %s %d: %w", input.LineOfJSON(b, fmt.Sprintf("%ss[%d]", kind, i)), kind, i, err)
	}
	for i, x := range file.Conditions {
		if err := x.addTo(&t); err != nil {
			return t, fail("condition", i, err)
		}
	}
	for i, x := range file.Mutations {
		if err := x.addTo(&t); err != nil {
			return t, fail("mutation", i, err)
		}
	}
	for i, x := range file.Appends {
		if err := x.addTo(&t); err != nil {
			return t, fail("append", i, err)
		}
	}
	if len(t.Conditions)+len(file.Mutations)+len(t.Appends) == 0 {
		return t, errors.New("no conditions, mutations or appends")
	}
	return t, nil
}

func (x commitCondition) addTo(t *client.Transaction) error {
	key, err := decodeJSONBytes(x.Key, x.KeyEncoding)
	if err != nil {
		return fmt.Errorf("key: %w", err)
	}
	if x.VersionText != nil {
		x.Version = x.VersionText
	}
	if x.Version == nil {
		return errors.New("no version")
	}
	version, err := decodeJSONInt[uint64](x.Version)
	if err != nil {
		return fmt.Errorf(`version: %w; give the string that --json prints as "version_text"`, err)
	}
	t.Conditions = append(t.Conditions, client.Condition{Key: key, Version: version})
	return nil
}

func (x commitMutation) addTo(t *client.Transaction) error {
	key, err := decodeJSONBytes(x.Key, x.KeyEncoding)
	if err != nil {
		return fmt.Errorf("key: %w", err)
	}
	ttl, err := decodeJSONInt[int64](x.TTLMillis)
	if err != nil {
		return fmt.Errorf("ttl_ms: %w", err)
	}
	if x.Add != nil || x.SetMax != nil {
		if x.Value != nil || x.Delete || ttl != 0 || x.Add != nil && x.SetMax != nil {
			return errors.New(`"add" or "set_max" can be combined only with "key"`)
		}
		name, operand := "add", x.Add
		if x.Add == nil {
			name, operand = "set_max", x.SetMax
		}
		n, err := decodeJSONInt[int64](operand)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		t.Numbers = append(t.Numbers, client.NumberChange{Key: key, N: n, SetMax: x.Add == nil})
		return nil
	}
	m := client.Mutation{Key: key, Delete: x.Delete, TTL: time.Duration(ttl) * time.Millisecond}
	if m.TTL.Milliseconds() != ttl { // the multiplication has overflowed
		return errors.New(`"ttl_ms" is out of range`)
	}
	if x.Delete != (x.Value == nil) {
		return errors.New(`needs either "value" or "delete": true`)
	}
	if !x.Delete {
		if m.Value, err = decodeJSONBytes(x.Value, x.ValueEncoding); err != nil {
			return fmt.Errorf("value: %w", err)
		}
	}
	t.Mutations = append(t.Mutations, m)
	return nil
}

func (x commitAppend) addTo(t *client.Transaction) error {
	add := client.Append{Stream: x.Stream}
	if x.ExpectLastSeq != nil {
		seq, err := decodeJSONInt[uint64](x.ExpectLastSeq)
		if err != nil {
			return fmt.Errorf("expect_last_seq: %w", err)
		}
		add.ExpectLastSeq = &seq
	}
	for _, r := range x.Records {
		body, err := decodeJSONBytes(r.Body, r.BodyEncoding)
		if err != nil {
			return fmt.Errorf("body: %w", err)
		}
		add.Records = append(add.Records, client.Record{ClientID: r.ClientID, Body: body})
	}
	t.Appends = append(t.Appends, add)
	return nil
}

// decodeJSONInt decodes an integer that is a JSON number or a string of digits. A field that is left out is 0.
func decodeJSONInt[T input.Integer](raw json.RawMessage) (T, error) {
	const bytesMax = 64
	if raw == nil {
		return 0, nil
	}
	if len(raw) > bytesMax {
		return 0, errors.New("not a whole number of 64 bits")
	}
	text, err := strconv.Unquote(string(raw))
	if err != nil {
		text = string(raw)
	}
	return input.ParseInt[T](text)
}

// decodeJSONBytes decodes a key, value or body from its JSON field s and the field's encoding, which is "" or "base64".
// It is the inverse of object.bytes.
func decodeJSONBytes(s *string, encoding string) ([]byte, error) {
	switch {
	case s == nil:
		return nil, errors.New("missing")
	case encoding == "":
		return []byte(*s), nil
	case encoding == "base64":
		return base64.StdEncoding.DecodeString(*s)
	}
	return nil, fmt.Errorf("unknown encoding %q", encoding)
}

package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto/input"
)

const importLineBytesMax = 2 << 20 // maximum length of a line, in bytes

// importMessage is one line of the file.
type importMessage struct {
	line         int // line number, from 1
	tenant       string
	conversation string
	clientID     string
	body         []byte // compact JSON: from, ts, text
}

// memoryBytes returns the approximate number of bytes of memory that the message occupies.
func (m *importMessage) memoryBytes() int64 {
	const overheadBytes = 256
	return int64(len(m.tenant)+len(m.conversation)+len(m.clientID)+len(m.body)) + overheadBytes
}

// importLine is the JSON form of a line. The fields are pointers, so that missing fields can be detected.
type importLine struct {
	Tenant       *string `json:"tenant"`
	Conversation *string `json:"conversation"`
	From         *string `json:"from"`
	ClientID     *string `json:"client_id"`
	TS           *int64  `json:"ts"`
	Text         *string `json:"text"`
}

// importBody is the JSON form of a record's body.
type importBody struct {
	From string `json:"from"`
	TS   int64  `json:"ts"`
	Text string `json:"text"`
}

// parseMessage decodes one line. It must be valid UTF-8 and have exactly the fields of importLine.
func parseMessage(line []byte) (importMessage, error) {
	var l importLine
	if !utf8.Valid(line) {
		return importMessage{}, errors.New("not valid UTF-8")
	}
	if err := input.DecodeJSON(line, &l); err != nil {
		return importMessage{}, err
	}
	for _, f := range []struct {
		name  string
		value *string
		max   int // maximum length in bytes; 0: the field has no limit of its own, and may be empty
	}{
		{"tenant", l.Tenant, 63}, {"conversation", l.Conversation, 1024}, {"client_id", l.ClientID, 256},
		{"from", l.From, 0}, {"text", l.Text, 0},
	} {
		switch {
		case f.value == nil:
			return importMessage{}, fmt.Errorf("no field %q", f.name)
		case f.max > 0 && *f.value == "":
			return importMessage{}, fmt.Errorf("field %q is empty", f.name)
		case f.max > 0 && len(*f.value) > f.max:
			return importMessage{}, fmt.Errorf("field %q has %d bytes, the limit is %d", f.name, len(*f.value), f.max)
		}
	}
	if l.TS == nil {
		return importMessage{}, errors.New(`no field "ts"`)
	}
	var body bytes.Buffer
	e := json.NewEncoder(&body)
	e.SetEscapeHTML(false)
	if err := e.Encode(importBody{*l.From, *l.TS, *l.Text}); err != nil {
		return importMessage{}, err
	}
	b := bytes.TrimSuffix(body.Bytes(), []byte("\n"))
	if len(b) > valueBytesMax {
		return importMessage{}, fmt.Errorf("the message has %d bytes, the limit of a record is %d", len(b), valueBytesMax)
	}
	return importMessage{tenant: *l.Tenant, conversation: *l.Conversation, clientID: *l.ClientID, body: b}, nil
}

// readMessages calls f for each message in r, in order. r may be compressed with gzip. If a line is invalid, the error
// gives its number.
func readMessages(r io.Reader, f func(importMessage) error) error {
	in := bufio.NewReaderSize(r, 64<<10)
	magic, err := in.Peek(2)
	if err != nil && err != io.EOF {
		return err
	}
	if bytes.Equal(magic, []byte{0x1f, 0x8b}) { // the start of a gzip file
		z, err := gzip.NewReader(in)
		if err != nil {
			return err
		}
		defer z.Close() // reading to the end verifies the checksum, so the error can be ignored
		in = bufio.NewReaderSize(z, 64<<10)
	}
	scanner := bufio.NewScanner(in)
	scanner.Buffer(make([]byte, 0, 64<<10), importLineBytesMax)
	line := 0
	for scanner.Scan() {
		line++
		if len(bytes.TrimSpace(scanner.Bytes())) == 0 {
			continue
		}
		m, err := parseMessage(scanner.Bytes())
		if err != nil && scanner.Err() != nil { // the read error has cut the line short
			return fmt.Errorf("read line %d: %w", line, scanner.Err())
		}
		if err != nil {
			return failf(exitOther, "nothing after this line was imported; repair it and import again",
				"line %d: %w", line, err)
		}
		m.line = line
		if err := f(m); err != nil {
			return err
		}
	}
	if errors.Is(scanner.Err(), bufio.ErrTooLong) {
		return failf(exitOther, "", "line %d: longer than %s", line+1, size(importLineBytesMax))
	}
	if scanner.Err() != nil {
		return fmt.Errorf("read line %d: %w", line+1, scanner.Err())
	}
	return nil
}

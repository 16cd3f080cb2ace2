package main

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

const commitFileBytesMax = 32 << 20 // enough for 16 MiB of data in base64, plus the JSON syntax

const commitHelp = `Changes keys and appends to streams atomically, if all conditions hold. FILE
(or - for standard input) contains a JSON document such as:

  {"conditions": [{"key": "a", "version": 0}],
   "mutations":  [{"key": "a", "value": "1", "ttl_ms": 0}, {"key": "b", "delete": true}],
   "appends":    [{"stream": "s", "records": [{"body": "hello", "client_id": "m1"}]}]}

A condition requires that the key has the given version. Version 0 means that the key must not
exist.

A value written with "ttl_ms" expires after that many milliseconds. Instead of "value", a
mutation may have "add": N or "set_max": N, if the key holds a whole number. "add" adds N to
the number, and "set_max" raises the number to at least N.

An append with "expect_last_seq": N requires that the stream's last record has the number N.

To give a key, value or body in base64, add the field "key_encoding", "value_encoding" or
"body_encoding" with the value "base64". Unknown fields, repeated fields and null are errors.`

// commitFile is the JSON document that commitHelp describes.
type commitFile struct {
	Conditions []struct {
		commitKey
		Version *uint64 `json:"version"`
	} `json:"conditions"`
	Mutations []struct {
		commitKey
		Value         *string `json:"value"`
		ValueEncoding string  `json:"value_encoding"`
		TTLMillis     int64   `json:"ttl_ms"`
		Delete        bool    `json:"delete"`
		Add           *int64  `json:"add"`
		SetMax        *int64  `json:"set_max"`
	} `json:"mutations"`
	Appends []commitAppend `json:"appends"`
}

type commitAppend struct {
	Stream        string  `json:"stream"`
	ExpectLastSeq *uint64 `json:"expect_last_seq"`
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

func newCommit(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "commit FILE|-", Short: "Change several keys atomically", Long: commitHelp, Args: argsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			in := a.in
			if args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			b, err := io.ReadAll(io.LimitReader(in, commitFileBytesMax+1))
			if err != nil {
				return fmt.Errorf("read %s: %w", args[0], err)
			}
			t, err := parseCommit(b)
			if err != nil {
				return &cliError{exitUsage, "vipkv kv commit --help shows the format", err}
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			t.Progress = a.commitProgress()
			w, err := cl.Commit(c.Context(), t)
			if err != nil {
				return err
			}
			return a.printCommit(w, t.Appends)
		},
	}
}

func parseCommit(b []byte) (client.Transaction, error) {
	var file commitFile
	var t client.Transaction
	if len(b) > commitFileBytesMax {
		return t, fmt.Errorf("the document is longer than %s", size(commitFileBytesMax))
	}
	err := strictJSON(b, &file)
	if err == nil {
		err = checkLossless(b)
	}
	if err != nil {
		return t, err
	}
	for i, x := range file.Conditions {
		key, err := decodeJSONBytes(x.Key, x.KeyEncoding)
		if err != nil {
			return t, fmt.Errorf("condition %d: key: %w", i, err)
		}
		if x.Version == nil {
			return t, fmt.Errorf("condition %d: no version", i)
		}
		t.Conditions = append(t.Conditions, client.Condition{Key: key, Version: *x.Version})
	}
	for i, x := range file.Mutations {
		key, err := decodeJSONBytes(x.Key, x.KeyEncoding)
		if err != nil {
			return t, fmt.Errorf("mutation %d: key: %w", i, err)
		}
		if n := cmp.Or(x.Add, x.SetMax); n != nil {
			if x.Value != nil || x.Delete || x.TTLMillis != 0 || x.Add != nil && x.SetMax != nil {
				return t, fmt.Errorf(`mutation %d: "add" or "set_max" can be combined only with "key"`, i)
			}
			t.Numbers = append(t.Numbers, client.NumberChange{Key: key, N: *n, SetMax: x.Add == nil})
			continue
		}
		m := client.Mutation{Key: key, Delete: x.Delete, TTL: time.Duration(x.TTLMillis) * time.Millisecond}
		if m.TTL.Milliseconds() != x.TTLMillis { // the multiplication has overflowed
			return t, fmt.Errorf(`mutation %d: "ttl_ms" is out of range`, i)
		}
		if x.Delete != (x.Value == nil) {
			return t, fmt.Errorf(`mutation %d: needs either "value" or "delete": true`, i)
		}
		if !x.Delete {
			if m.Value, err = decodeJSONBytes(x.Value, x.ValueEncoding); err != nil {
				return t, fmt.Errorf("mutation %d: value: %w", i, err)
			}
		}
		t.Mutations = append(t.Mutations, m)
	}
	for i, x := range file.Appends {
		add := client.Append{Stream: x.Stream, ExpectLastSeq: x.ExpectLastSeq}
		for _, r := range x.Records {
			body, err := decodeJSONBytes(r.Body, r.BodyEncoding)
			if err != nil {
				return t, fmt.Errorf("append %d: body: %w", i, err)
			}
			add.Records = append(add.Records, client.Record{ClientID: r.ClientID, Body: body})
		}
		t.Appends = append(t.Appends, add)
	}
	if len(t.Conditions)+len(file.Mutations)+len(t.Appends) == 0 {
		return t, fmt.Errorf("no conditions, mutations or appends")
	}
	return t, nil
}

func commitJSON(w client.Written, appends []client.Append) object {
	out, list := object{"version": w.Version, "duplicate": w.Duplicate}, []object(nil)
	for i, done := range w.Appended {
		list = append(list, appendedJSON(done).bytes("stream", []byte(appends[i].Stream)))
	}
	if list != nil {
		out["appended"] = list
	}
	return out
}

func (a *app) printCommit(w client.Written, appends []client.Append) error {
	if a.json {
		return a.printJSON(commitJSON(w, appends))
	}
	return errors.Join(a.printWritten(w), a.printAppended(w, appends))
}

// printAppended prints the sequence numbers assigned to the records that a transaction appended.
func (a *app) printAppended(w client.Written, appends []client.Append) (err error) {
	for i := 0; i < len(w.Appended) && err == nil; i++ {
		err = a.printf("stream %s: %s\n", quote([]byte(appends[i].Stream)), appendedText(w.Appended[i]))
	}
	return err
}

// decodeJSONBytes decodes a key, value or body from its JSON field s and the field's encoding, which is "" or "base64".
// It is the inverse of object.bytes.
func decodeJSONBytes(s *string, encoding string) ([]byte, error) {
	switch {
	case s == nil:
		return nil, fmt.Errorf("missing")
	case encoding == "":
		return []byte(*s), nil
	case encoding == "base64":
		return base64.StdEncoding.DecodeString(*s)
	}
	return nil, fmt.Errorf("unknown encoding %q", encoding)
}

// commitProgress returns a callback for Transaction.Progress. The client calls it about ten times a second, and it
// prints every tenth report to standard error. With --json it prints nothing.
func (a *app) commitProgress() func(client.Progress) {
	reports := 0
	return func(p client.Progress) {
		if reports++; reports%10 == 0 && !a.json {
			a.note(fmt.Sprintf("%d keys: %d prepared, %d committed", p.Total, p.Prepared, p.Committed))
		}
	}
}

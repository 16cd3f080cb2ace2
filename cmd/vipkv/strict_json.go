package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// jsonEscape matches one escape sequence, or a pair of surrogates. Its group matches a surrogate without a partner.
var jsonEscape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f])|\\.`)

// strictJSON decodes a JSON document into v. Unknown fields and data after the document are errors.
func strictJSON(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return fmt.Errorf("unexpected data follows the JSON document")
	}
	return nil
}

// checkLossless fails if decoding the JSON document b would silently change or drop a part of it.
func checkLossless(b []byte) error {
	if !utf8.Valid(b) || hasLoneSurrogate(b) {
		return errors.New("the document is not valid UTF-8 text; encode such data as base64")
	}
	d := json.NewDecoder(bytes.NewReader(b))
	if err := checkFields(d); err != nil {
		return fmt.Errorf("at byte %d: %w", d.InputOffset(), err)
	}
	return nil
}

func hasLoneSurrogate(b []byte) bool {
	for m := jsonEscape.FindSubmatchIndex(b); m != nil; m = jsonEscape.FindSubmatchIndex(b) {
		if m[2] >= 0 {
			return true
		}
		b = b[m[1]:]
	}
	return false
}

// checkFields reads one JSON value from d. It fails if the value contains a null, or an object that has a field twice.
// Names are compared without regard to case, as in encoding/json.
func checkFields(d *json.Decoder) error {
	start, err := d.Token()
	if err == nil && start == nil {
		return errors.New("null is not allowed; give a value or leave the field out")
	}
	if _, nested := start.(json.Delim); err != nil || !nested {
		return err
	}
	var names []string
	for d.More() {
		if start == json.Delim('{') {
			token, err := d.Token()
			if err != nil {
				return err
			}
			name, _ := token.(string) // the name of a field is always a string
			if slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) }) {
				return fmt.Errorf("the field %q appears twice, ignoring case", name)
			}
			names = append(names, name)
		}
		if err := checkFields(d); err != nil {
			return err
		}
	}
	_, err = d.Token() // the closing bracket
	return err
}

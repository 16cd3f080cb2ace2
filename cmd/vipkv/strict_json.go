package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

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

// checkLossless fails if decoding the valid JSON document b would silently change or drop a part of it.
func checkLossless(b []byte) error {
	if !utf8.Valid(b) || hasLoneSurrogate(b) {
		return errors.New("not valid UTF-8 text; encode binary keys, values and bodies as base64")
	}
	d := json.NewDecoder(bytes.NewReader(b))
	if err := checkFields(d); err != nil {
		return fmt.Errorf("at byte %d: %w", d.InputOffset(), err)
	}
	return nil
}

// hasLoneSurrogate reports whether the valid JSON document b has an escaped UTF-16 surrogate without its partner.
func hasLoneSurrogate(b []byte) bool {
	const escapeBytes = len(`\uXXXX`)
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		if r := escapedRune(b[i:]); utf16.IsSurrogate(r) {
			i += escapeBytes
			if utf16.DecodeRune(r, escapedRune(b[i:])) == utf8.RuneError {
				return true
			}
		}
		i++ // skip the escaped character, which may be another backslash
	}
	return false
}

// escapedRune returns the value of the escape \uXXXX at the start of b, or 0 if there is none.
func escapedRune(b []byte) rune {
	digits, ok := bytes.CutPrefix(b, []byte(`\u`))
	if !ok {
		return 0
	}
	n, _ := strconv.ParseUint(string(digits[:4]), 16, 16) // valid JSON has four hex digits here
	return rune(n)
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

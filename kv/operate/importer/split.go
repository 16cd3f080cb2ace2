package importer

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Package json validates its input in each call, and so would read a nested value once for each level. This file takes JSON apart
// that json.Valid has accepted. The parts share the memory of the whole. FuzzSplit compares the results with those of package json.

// splitObject returns the fields of a valid JSON object, including those whose names repeat.
func splitObject(b []byte) []field {
	fields := make([]field, 0, 8)
	for b = skipSeparators(b[1:]); b[0] != '}'; {
		var name, value field
		name, b = cutValue(b)
		value, b = cutValue(b)
		value.name = name.text
		fields = append(fields, value)
	}
	return fields
}

// splitArray returns the elements of a valid JSON array.
func splitArray(b []byte) (elements []field) {
	for b = skipSeparators(b[1:]); b[0] != ']'; {
		var element field
		element, b = cutValue(b)
		elements = append(elements, element)
	}
	return elements
}

// cutValue returns the value at the start of b, and the rest from the next value or the closing bracket on.
func cutValue(b []byte) (f field, rest []byte) {
	n := valueLength(b)
	if f.raw = b[:n:n]; f.isText() {
		if text := b[1 : n-1]; bytes.IndexByte(text, '\\') < 0 && utf8.Valid(text) {
			f.text = string(text)
		} else {
			f.text = unescape(f.raw)
		}
	}
	return f, skipSeparators(b[n:])
}

func unescape(raw []byte) (text string) {
	_ = json.Unmarshal(raw, &text) // it is a valid string
	return text
}

func isSeparator(c byte) bool { return c <= ' ' || c == ',' || c == ':' }

func skipSeparators(b []byte) []byte {
	for isSeparator(b[0]) {
		b = b[1:]
	}
	return b
}

// valueLength returns the length of the value at the start of b, which goes on to the end of an object or an array.
func valueLength(b []byte) (n int) {
	if b[0] != '"' && b[0] != '{' && b[0] != '[' {
		for !isSeparator(b[n]) && b[n] != '}' && b[n] != ']' {
			n++
		}
		return n
	}
	for depth := 0; n == 0 || depth > 0; n++ {
		switch b[n] {
		case '"':
			for n++; b[n] != '"'; n++ {
				if b[n] == '\\' {
					n++
				}
			}
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
	}
	return n
}

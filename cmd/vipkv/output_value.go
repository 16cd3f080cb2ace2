package main

import (
	"bytes"
	"unicode/utf8"
)

// binaryShownMax is the size of the largest binary value that a table of keys shows, in bytes.
const binaryShownMax = 32

// quoteValue is like quote, but leaves the quotes and backslashes within printable text alone, so that JSON stays
// readable. Only a quoted result begins with a quote.
func quoteValue(b []byte) string {
	masked := bytes.ReplaceAll(bytes.ReplaceAll(b, []byte(`"`), []byte("_")), []byte(`\`), []byte("_"))
	if !bytes.HasPrefix(b, []byte(`"`)) && quote(masked) == string(masked) {
		return string(b)
	}
	return quote(b)
}

// valueCell is like quoteValue, but gives only the size of a long binary value.
func valueCell(b []byte) string {
	if len(b) > binaryShownMax && (!utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0) {
		return "(" + size(uint64(len(b))) + " of binary data)"
	}
	return quoteValue(b)
}

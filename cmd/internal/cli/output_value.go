package cli

import (
	"bytes"
	"unicode/utf8"
)

// binaryShownMax is the size of the largest binary value that a table of keys shows, in bytes.
const binaryShownMax = 32

// QuoteValue is like quote, but leaves the quotes and backslashes within printable text alone, so that JSON stays
// readable. Only a quoted result begins with a quote.
func QuoteValue(b []byte) string {
	masked := bytes.ReplaceAll(bytes.ReplaceAll(b, []byte(`"`), []byte("_")), []byte(`\`), []byte("_"))
	if !bytes.HasPrefix(b, []byte(`"`)) && Quote(masked) == string(masked) {
		return string(b)
	}
	return Quote(b)
}

// ValueCell is like QuoteValue, but gives only the size of a long binary value.
func ValueCell(b []byte) string {
	if len(b) > binaryShownMax && (!utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0) {
		return "(" + Size(uint64(len(b))) + " of binary data)"
	}
	return QuoteValue(b)
}

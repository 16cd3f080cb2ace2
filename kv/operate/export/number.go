package export

import (
	"bytes"
	"fmt"
	"strconv"
)

// count and millis are written as JSON numbers. They are also read from strings of digits, as the HTTP API prints them.
type (
	count  uint64
	millis int64
)

func (n *count) UnmarshalJSON(b []byte) error {
	v, err := strconv.ParseUint(digits(b), 10, 64)
	*n = count(v)
	return notWhole(b, err)
}

func (n *millis) UnmarshalJSON(b []byte) error {
	v, err := strconv.ParseInt(digits(b), 10, 64)
	*n = millis(v)
	return notWhole(b, err)
}

func digits(b []byte) string {
	if string(b) == "null" {
		return "0"
	}
	return string(bytes.Trim(b, `"`))
}

func notWhole(b []byte, err error) error {
	if err != nil {
		return fmt.Errorf("%.40s must be a whole number", b)
	}
	return nil
}

// rowCounts is Counts in the last line.
type rowCounts struct {
	Keys        count `json:"keys"`
	Streams     count `json:"streams"`
	Records     count `json:"records"`
	Members     count `json:"members,omitempty"`
	Annotations count `json:"annotations,omitempty"`
}

func (c Counts) row() rowCounts {
	return rowCounts{count(c.Keys), count(c.Streams), count(c.Records), count(c.Members), count(c.Annotations)}
}

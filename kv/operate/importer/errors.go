package importer

import (
	"fmt"
	"strings"
)

// Kind classifies an Error.
type Kind int

// The kinds of errors.
const (
	Malformed   Kind = iota // the file cannot be understood
	Invalid                 // a name or a client id breaks a rule of the store
	Mismatch                // a stream contradicts the file
	Unconfirmed             // an append kept failing, without effect
	Ambiguous               // an append may or may not have taken effect
	Denied                  // a saved credential does not belong to its tenant
)

// Error is an error that the importer itself has found. Errors of the cluster and of reading keep their own types.
type Error struct {
	Kind    Kind
	Message string
	Hint    string // what the user can do
}

func (e *Error) Error() string { return e.Message }

func malformed(line int, format string, args ...any) error {
	return &Error{Malformed, fmt.Sprintf("line %d: ", line) + fmt.Sprintf(format, args...),
		"nothing after this line was imported; repair it and import again"}
}

// Warning describes one way in which messages are stored differently from how the file has them.
type Warning struct {
	Text  string `json:"text"`
	Count int    `json:"count"`
	Lines []int  `json:"lines"` // the first ten
}

func (w Warning) String() string {
	lines := strings.ReplaceAll(strings.Trim(fmt.Sprint(w.Lines), "[]"), " ", ", ")
	switch more := w.Count - len(w.Lines); {
	case w.Count == 1:
		return fmt.Sprintf("line %s: %s", lines, w.Text)
	case more > 0:
		return fmt.Sprintf("lines %s and %d more: %s", lines, more, w.Text)
	}
	return fmt.Sprintf("lines %s: %s", lines, w.Text)
}

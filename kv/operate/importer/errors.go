package importer

import (
	"fmt"
	"slices"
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

// RepairHint is the hint of an Error for a bad line that has no remedy of its own.
const RepairHint = "nothing after this line was imported; repair it and import again"

func (r *reader) malformed(line int, format string, args ...any) error {
	return &Error{Malformed, place(r.file, line) + ": " + fmt.Sprintf(format, args...), RepairHint}
}

// place names a line. file is empty unless it lies in a folder, and line is 0 for a whole file or folder.
func place(file string, line int) string {
	switch {
	case file == "":
		return fmt.Sprintf("line %d", line)
	case line == 0:
		return file
	}
	return fmt.Sprintf("%s, line %d", file, line)
}

// repeatedID returns the error for a message that repeats the client id of an earlier message in its conversation.
// firstUse locates the earlier message, for example "line 7".
func repeatedID(where string, m message, firstUse string) error {
	return &Error{Invalid, fmt.Sprintf("%s: client id %q was already used at %s", where, m.clientID, firstUse),
		"give each message of a conversation a different client id"}
}

// Warning describes one way in which messages are stored differently from how the file has them.
type Warning struct {
	Text  string `json:"text"`
	Count int    `json:"count"`
	Lines []int  `json:"lines"` // the first ten
	// Files has the file of each of the lines, if a folder is imported.
	Files []string `json:"files,omitempty"`
}

func (w Warning) String() string {
	if len(w.Files) > 0 && w.Count > 1 {
		return fmt.Sprintf("%s and %d more: %s", place(w.Files[0], w.Lines[0]), w.Count-1, w.Text)
	} else if len(w.Files) > 0 {
		return place(w.Files[0], w.Lines[0]) + ": " + w.Text
	}
	lines := strings.ReplaceAll(strings.Trim(fmt.Sprint(w.Lines), "[]"), " ", ", ")
	switch more := w.Count - len(w.Lines); {
	case w.Count == 1:
		return fmt.Sprintf("line %s: %s", lines, w.Text)
	case more > 0:
		return fmt.Sprintf("lines %s and %d more: %s", lines, more, w.Text)
	}
	return fmt.Sprintf("lines %s: %s", lines, w.Text)
}

// warnings has one Warning for each text.
type warnings []Warning

// add records a warning, and returns it with its earlier places. text must not depend on the file, so that the number of
// warnings is bounded.
func (ws *warnings) add(file string, line int, text string) Warning {
	i := slices.IndexFunc(*ws, func(w Warning) bool { return w.Text == text })
	if i < 0 {
		i, *ws = len(*ws), append(*ws, Warning{Text: text})
	}
	w := &(*ws)[i]
	if w.Count++; len(w.Lines) < 10 {
		if w.Lines = append(w.Lines, line); file != "" {
			w.Files = append(w.Files, file)
		}
	}
	return *w
}

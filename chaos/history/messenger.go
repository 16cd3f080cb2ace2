package history

import (
	"fmt"
	"strings"
)

// The kinds of operations of a messenger. A cursor is a number that only grows: the last record that a user has
// read.
const (
	// Advance raises a cursor to at least Arg. Expect is its value before, Result its value after. All are decimal.
	Advance Kind = "advance"
	// Pull reads up to Limit records of a stream: those after number Arg or, if Backward is set, the newest. List
	// has an Entry for each, and Result is the number of the last record in the stream.
	Pull Kind = "pull"
	// Inbox reads a user's cursors, which have the keys Key + "/" + name. For each cursor, List has an Unread with its
	// value and the last record number of the stream Arg + name.
	Inbox Kind = "inbox"
	Touch Kind = "touch" // writes the value Arg, which expires after TTLMs
	Peek  Kind = "peek"  // reads such a value; "": there is none
)

// AdvanceReadOnly is the Arg of an Advance that only reads.
const AdvanceReadOnly = "0"

// Entry is a record of a stream with its number.
type Entry struct {
	Number uint64
	ID     string
}

func (e Entry) String() string { return fmt.Sprintf("%d %s", e.Number, e.ID) }

// ParseEntry parses the output of Entry.String. An id may contain spaces.
func ParseEntry(s string) (e Entry, err error) {
	number, id, ok := strings.Cut(s, " ")
	if _, err = fmt.Sscan(number, &e.Number); err != nil || !ok {
		return e, fmt.Errorf("%q is not a valid stream entry", s)
	}
	e.ID = id
	return e, nil
}

// Unread is a conversation in a user's inbox. Last - Cursor records are unread.
type Unread struct {
	Name         string
	Cursor, Last uint64
}

func (u Unread) String() string { return fmt.Sprintf("%s %d %d", u.Name, u.Cursor, u.Last) }

// ParseUnread parses the output of Unread.String.
func ParseUnread(s string) (u Unread, err error) {
	if n, err := fmt.Sscan(s, &u.Name, &u.Cursor, &u.Last); n != 3 || err != nil {
		return u, fmt.Errorf("%q is not a valid inbox entry", s)
	}
	return u, nil
}

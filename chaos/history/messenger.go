package history

import (
	"fmt"
	"strings"
)

// The kinds of operations of a messaging application. Each conversation is a stream. A cursor is the number of the last
// record that a user has read in a conversation; it only grows.
const (
	// Advance raises a cursor to at least Arg. Expect is the old value and Result the new one. All three are decimal.
	Advance Kind = "advance"
	// Pull reads up to Limit records of a stream: those after number Arg or, if Backward is set, the newest. List
	// has an Entry for each, and Result is the number of the last record in the stream.
	Pull Kind = "pull"
	// Inbox reads all cursors of a user. List has one Unread for each cursor. For a conversation called name, the
	// cursor has the key Key + "/" + name, and the stream is called Arg + name.
	Inbox Kind = "inbox"
	Touch Kind = "touch" // writes the value Arg, which expires after TTLMs
	Peek  Kind = "peek"  // reads a value that Touch wrote; Result is "" if there is none
)

// AdvanceReadOnly is the Arg of an Advance that only reads: no cursor is below 0, so it changes nothing.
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

// Unread is a conversation in a user's inbox. Cursor is the user's cursor, and Last is the number of the last record in
// the stream. Their difference is the number of unread records.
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

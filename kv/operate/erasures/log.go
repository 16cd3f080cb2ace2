package erasures

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
	"unicode"

	"github.com/vipkv/vipkv/proto/input"
)

// Log adds one user to a list. Several processes may add to the same local file at once.
type Log struct {
	file      *os.File
	start     string // what precedes the line
	field     string // the user's id, as the line has it
	separator string
	escaped   bool // field has an apostrophe before the id
}

// OpenLog opens or creates a list. It fails unless the file's start and its last line are those of a list that can hold the user,
// so call it before the erasure. Its cost does not grow with the list.
func OpenLog(path, user string) (*Log, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	l := &Log{file: f}
	if err = l.inspect(); err == nil {
		err = l.addUser(user)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return l, nil
}

// inspect sets the separator, and what must precede a new line.
func (l *Log) inspect() error {
	info, err := l.file.Stat()
	if err != nil {
		return err
	} else if !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	size := info.Size()
	head, tail := make([]byte, min(size, headBytes)), make([]byte, min(size, lineBytesMax))
	_, headErr := l.file.ReadAt(head, 0)
	_, tailErr := l.file.ReadAt(tail, size-int64(len(tail)))
	if head, err = input.Text(head); cmp.Or(headErr, tailErr, err) != nil {
		return cmp.Or(headErr, tailErr, err)
	}
	in := io.Reader(bytes.NewReader(head))
	if size > headBytes {
		in = input.Limit(in, int64(len(head)-1)) // its last line may be cut off
	}
	s := newScanner(in)
	if err = s.each(func(Entry) {}); errors.Is(err, input.ErrTooLong) {
		err = checkLastLine(tail, s.separator)
	}
	l.separator = string(cmp.Or(s.separator, ','))
	if size == 0 {
		l.start = header + "\n"
	} else if !bytes.HasSuffix(tail, []byte("\n")) {
		l.start = "\n"
	}
	return err
}

// checkLastLine fails if a list ends with an unreadable line, as an interrupted write leaves it.
func checkLastLine(tail []byte, separator rune) error {
	tail = bytes.TrimRight(tail, "\r\n")
	last := tail[bytes.LastIndexByte(tail, '\n')+1:]
	if bytes.Count(last, []byte(`"`))%2 != 0 { // the end of an id with a line break
		return nil
	}
	s := newScanner(bytes.NewReader(last))
	s.separator = separator
	if err := s.each(func(Entry) {}); err != nil {
		return fmt.Errorf("last line: %w", cmp.Or(errors.Unwrap(err), err))
	}
	return nil
}

// addUser sets l.field, and checks that a replay will read the same id.
func (l *Log) addUser(user string) error {
	field := user
	if l.escaped = needsEscape(user); l.escaped {
		field = apostrophe + user
	}
	if strings.ContainsFunc(user, func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(`",; `, r) }) {
		field = `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
	}
	l.field = field
	var read string
	err := newScanner(strings.NewReader(l.line(time.Time{}, ""))).each(func(e Entry) { read = e.User })
	if err != nil || read != user {
		return fmt.Errorf("a CSV file cannot hold the id %q", user)
	}
	return nil
}

func (l *Log) line(at time.Time, position string) string {
	if position == "" && l.escaped {
		position = escapedMark
	}
	return l.field + l.separator + FormatTime(at) + l.separator + position
}

// FormatTime returns a time as a list has it.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// Add appends the user with the time and the position of the erasure, and syncs the file. position may be empty.
func (l *Log) Add(at time.Time, position string) error {
	_, err := l.file.WriteString(l.start + l.line(at, position) + "\n")
	if err = cmp.Or(err, l.file.Sync()); err != nil || runtime.GOOS == "windows" { // which cannot sync a directory
		return err
	}
	dir, err := os.Open(filepath.Dir(l.file.Name())) // the file may be new
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}

// Close closes the file.
func (l *Log) Close() error { return l.file.Close() }

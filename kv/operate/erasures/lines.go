package erasures

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/vipkv/vipkv/kv/tenant/position"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file reads the lines of a list, with constant memory.

const (
	header = "user,time,position"
	// lineBytesMax leaves room for the empty columns that a spreadsheet may add.
	lineBytesMax = 64 << 10
	timeBytesMax = 64
)

// scanner reads a list's entries. It finds the ends of lines itself, because a csv.Reader does not bound their length, and
// does not say whether a field was in quotes.
type scanner struct {
	in        *bufio.Reader
	quotedIn  *bufio.Reader // lent to each csv.Reader
	text      []byte        // the current line; several if an id has a line break
	lines     int           // read so far
	separator rune          // 0 until the first line that is not blank
}

func newScanner(r io.Reader) *scanner {
	return &scanner{in: bufio.NewReaderSize(r, lineBytesMax), quotedIn: bufio.NewReader(nil)}
}

// reset makes the scanner read another list.
func (s *scanner) reset(r io.Reader) {
	s.in.Reset(r)
	s.lines, s.separator = 0, 0
}

// each passes on all entries. It fails at the first line that it does not understand.
func (s *scanner) each(f func(Entry)) error {
	for {
		line := s.lines + 1
		if err := s.readLine(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		fields, err := s.fields()
		if err == nil && (len(fields) == 0 || isHeader(fields)) { // lists that were joined have several headers
			continue
		}
		var e Entry
		if err == nil {
			e, err = parseEntry(fields, s.text[0] == '"')
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", line, s.explain(explainHeader(fields, err)))
		}
		e.Line = line
		f(e)
	}
}

// readLine reads up to the next line break that is not in quotes.
func (s *scanner) readLine() error {
	first, quotes := s.lines+1, 0
	for s.text = s.text[:0]; ; {
		part, err := s.in.ReadSlice('\n')
		s.text, s.lines, quotes = append(s.text, part...), s.lines+1, quotes+bytes.Count(part, []byte(`"`))
		switch {
		case len(s.text) >= lineBytesMax:
			err := fmt.Errorf("it is longer than %s, or has a quote that is not closed", input.FormatSize(lineBytesMax))
			return fmt.Errorf("line %d: %w", first, s.explain(err))
		case errors.Is(err, io.EOF) && len(s.text) > 0:
			return nil
		case err != nil || quotes%2 == 0:
			return err
		}
	}
}

// explain adds a likely cause to the error for the current line.
func (s *scanner) explain(err error) error {
	if text := bytes.TrimSpace(s.text); bytes.IndexByte(text, '\r') >= 0 && bytes.IndexByte(text, '\n') < 0 {
		return fmt.Errorf("%w; if the file's lines end with CR alone, save it with LF or CRLF", err)
	}
	return err
}

// fields returns the fields of the current line, without the empty ones at its end.
func (s *scanner) fields() (fields []string, err error) {
	trimmed := bytes.TrimSpace(s.text)
	if len(trimmed) == 0 {
		return nil, nil
	}
	if s.separator == 0 {
		s.separator = separatorOf(trimmed)
	}
	if bytes.IndexByte(s.text, '"') < 0 {
		fields = strings.Split(string(bytes.TrimRight(s.text, "\r\n")), string(s.separator))
	} else {
		// A CSV writer on Windows may end its lines with CR CR LF, and a csv.Reader removes only one CR.
		s.quotedIn.Reset(bytes.NewReader(bytes.ReplaceAll(s.text, []byte("\r\n"), []byte("\n"))))
		r := csv.NewReader(s.quotedIn)
		r.Comma = s.separator
		if fields, err = r.Read(); err != nil {
			return nil, errors.Unwrap(err) // without its number of the line
		}
	}
	for len(fields) > 0 && strings.TrimSpace(fields[len(fields)-1]) == "" {
		fields = fields[:len(fields)-1]
	}
	return fields, nil
}

// separatorOf returns the last comma, semicolon or tab of a line, because the user's id may have the others.
func separatorOf(line []byte) rune {
	if i := bytes.LastIndexAny(line, ",;\t"); i >= 0 {
		return rune(line[i])
	}
	return ','
}

// columnOf returns the index of the column that a field names, or -1.
func columnOf(field string) int {
	name := strings.TrimSpace(strings.TrimPrefix(field, "\ufeff"))
	return slices.IndexFunc([]string{"user", "time", "position"}, func(known string) bool { return strings.EqualFold(name, known) })
}

func isHeader(fields []string) bool {
	for i, field := range fields {
		if columnOf(field) != i {
			return false
		}
	}
	return len(fields) >= 2
}

// explainHeader returns the error for an unreadable line, which is err unless the line is meant as a header.
func explainHeader(fields []string, err error) error {
	known := func(field string) bool { return columnOf(field) >= 0 }
	if len(fields) < 2 || !slices.ContainsFunc(fields, known) || strings.ContainsFunc(fields[1], unicode.IsDigit) {
		return err
	}
	if i := slices.IndexFunc(fields, func(field string) bool { return !known(field) }); i >= 0 {
		return fmt.Errorf("the header has the unknown column %+.40q; the columns must be user and time, and optionally position", fields[i])
	}
	return errors.New("the header's columns must be in the order " + header)
}

// parseEntry refuses relative times, which would erase more with each replay. It also refuses stray characters, with which a replay
// would succeed without finding the user.
func parseEntry(fields []string, quoted bool) (e Entry, err error) {
	if len(fields) == 1 {
		return e, fmt.Errorf("the columns must be user and time, but the line has only %+.40q; add its time, or remove it if it is a title", fields[0])
	}
	if len(fields) != 2 && len(fields) != 3 {
		return e, fmt.Errorf("the columns must be user and time, and optionally position, but the line has %d", len(fields))
	}
	user := fields[0]
	if !quoted && strings.Trim(strings.TrimSpace(user), "\ufeff\u200b") != user {
		return e, fmt.Errorf("the user %+.140q begins or ends with white space; remove it, or put the id in quotes", user)
	}
	if !quoted && strings.ContainsFunc(user, unicode.IsControl) {
		return e, fmt.Errorf("the user %+.140q has a control character; remove it, or put the id in quotes", user)
	}
	if len(fields) == 3 {
		e.Position = strings.TrimSpace(fields[2])
	}
	e.User, e.Position = unescape(user, e.Position)
	if err := mvcc.ValidUser("user", e.User); err != nil {
		return e, err
	}
	at := strings.TrimSpace(fields[1])
	if len(at) > timeBytesMax {
		return e, fmt.Errorf("the field that begins with %.40q is not a time", at)
	}
	if e.Time, err = time.Parse(time.RFC3339, at); err != nil { // the usual form, which this reads much faster
		e.Time, err = input.ParseTimeIn(at, nil)
	}
	if err == nil && e.Position != "" {
		_, err = position.Parse(e.User, e.Position)
	}
	return e, err
}

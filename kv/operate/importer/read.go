package importer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

const (
	itemBytesMax = 2 << 20 // maximum length of a line, an object or a row
	space        = " \t\r\n"
)

// reader reads the messages of one file.
type reader struct {
	extra Extra
	zone  *time.Location
	emit  func(message) error // receives the messages, in order

	in        *bufio.Reader
	line      int                  // the line of the next byte of in
	seenJSON  bool                 // an object was read, so an empty array is not the whole file
	spellings map[[2]string]string // the first name of each conversation, by tenant and normalised name
	warnings  []Warning
}

// read finds the format of a file by its content, and passes each message to r.emit.
func (r *reader) read(file io.Reader) error {
	in := bufio.NewReaderSize(file, 64<<10)
	magic, err := in.Peek(4)
	if err != nil && err != io.EOF {
		return err
	}
	if string(magic) == "PK\x03\x04" {
		return &Error{Malformed, "this is a ZIP archive or a spreadsheet", "unpack it, or save it as CSV in UTF-8"}
	}
	r.in, err = input.NewReader(in)
	if errors.Is(err, input.ErrUTF16) || errors.Is(err, input.ErrUTF32) {
		return &Error{Malformed, err.Error(), "nothing was imported"}
	}
	if err != nil {
		return err
	}
	r.line, r.spellings = 1, make(map[[2]string]string)
	switch first, err := r.skip(" \r\n"); { // a tab may be a delimiter
	case err == io.EOF:
		return nil
	case err != nil:
		return err
	case first == '\t' && !r.startsWithJSON(), first != '\t' && first != '[' && first != '{':
		return r.readCSV()
	}
	return r.readJSON()
}

// startsWithJSON reports whether the buffered input begins with an object or an array, after any space.
func (r *reader) startsWithJSON() bool {
	start, _ := r.in.Peek(r.in.Buffered())
	start = bytes.TrimLeft(start, space)
	return len(start) == 0 || start[0] == '{' || start[0] == '['
}

// skip discards the bytes that are in set, and returns the next one without consuming it.
func (r *reader) skip(set string) (byte, error) {
	for {
		c, err := r.in.ReadByte()
		if err != nil {
			return 0, r.readError(err)
		}
		if !slices.Contains([]byte(set), c) {
			return c, r.in.UnreadByte()
		}
		if c == '\n' {
			r.line++
		}
	}
}

// nextLine returns the next line with its end, or io.EOF if there is none.
func (r *reader) nextLine() (line []byte, err error) {
	for {
		part, err := r.in.ReadSlice('\n')
		switch line = append(line, part...); {
		case len(line) > itemBytesMax:
			return nil, tooLong(r.line)
		case err == nil || (err == io.EOF && len(line) > 0):
			r.line++
			return line, nil
		case err != bufio.ErrBufferFull:
			return nil, r.readError(err)
		}
	}
}

// readError adds the line to an error of the file, other than io.EOF.
func (r *reader) readError(err error) error {
	if err == io.EOF {
		return err
	}
	return fmt.Errorf("read line %d: %w", r.line, err)
}

func tooLong(line int) error {
	return malformed(line, "the message is longer than %s", input.FormatSize(itemBytesMax))
}

// warn records a warning. text must not depend on the file, so that the number of warnings is bounded.
func (r *reader) warn(line int, text string) {
	i := slices.IndexFunc(r.warnings, func(w Warning) bool { return w.Text == text })
	if i < 0 {
		i, r.warnings = len(r.warnings), append(r.warnings, Warning{Text: text})
	}
	w := &r.warnings[i]
	if w.Count++; len(w.Lines) < 10 {
		w.Lines = append(w.Lines, line)
	}
}

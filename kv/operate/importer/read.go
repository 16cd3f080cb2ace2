package importer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

const (
	itemBytesMax   = 2 << 20 // maximum length of a line, an object or a row
	listedBytesMax = 8 << 20 // the same for an object of a list of Slack, which may name membersMax members
	space          = " \t\r\n"
)

// reader reads the messages of one file or folder. The first fields are those of Config.
type reader struct {
	format               Format
	tenant, conversation string
	columns              Columns
	encoding             Encoding
	extra                Extra
	zone                 *time.Location
	timeFormat           *TimeFormat
	times                Times
	members, keepQuotes  bool
	sort, makeIDs        bool
	writesLast           bool // with original times, nothing of JSON or CSV is written before the whole file is read
	problemsMax          int
	uniqueIDs            bool                // look for client ids that repeat anywhere in a conversation
	emit                 func(message) error // receives the messages, in order
	clock                *inputClock         // for an input that may be a pipe
	// fileChat and storeUserNames are optional; see importer.file and importer.storeUserNames.
	fileChat       func(c *chat, first message) (conversation string, err error)
	storeUserNames func(byUser map[string]string) error

	source
	dates    dates
	seen     seen
	warnings warnings
	problems []*Error // the bad lines so far; see tolerate
}

// source is the file that is being read.
type source struct {
	file     string // its name in the folder; empty for a single file
	in       *bufio.Reader
	decoded  Encoding // from which in converts
	line     int      // the line of the next byte of in
	seenJSON bool     // an object was read, so an empty array is not the whole file
	isList   bool     // it lists the users or conversations of a Slack export
}

// objectBytesMax returns the maximum length of a JSON value.
func (s *source) objectBytesMax() int {
	if s.isList {
		return listedBytesMax
	}
	return itemBytesMax
}

// read passes each message of a file to r.emit.
func (r *reader) read(file io.Reader) error {
	if err := r.open("", file); err != nil {
		return err
	}
	return r.readSource()
}

// readSource finds the format of the open file by its content, and reads it.
func (r *reader) readSource() error {
	first, err := r.skip(" \r\n") // a tab may be a delimiter
	if err == io.EOF {
		return nil
	} else if err != nil {
		return err
	}
	isJSON, format := first == '[' || first == '{' || first == '\t' && r.startsWithJSON(), r.format
	if format == FormatAny && isJSON && len(r.columns) == 0 {
		format = recognise(&lookahead{in: r.in})
	}
	switch {
	case format == FormatSlack:
		return r.readSlackDay()
	case format == FormatTelegram:
		return r.readTelegram()
	case isJSON:
		err = r.readJSON(r.plainObject)
	default:
		err = r.readCSV()
	}
	if err == nil {
		err = r.seen.sorter.each(func(m message, at time.Time) error { return r.tolerate(r.passInOrder(m, at)) })
	}
	if err != nil || len(r.problems) > 0 {
		return err
	}
	return r.passAuthors()
}

// recognise returns the format of JSON by the fields of its first object, as far as start has that.
func recognise(start io.Reader) Format {
	d := json.NewDecoder(start)
	opening, _ := d.Token()
	inArray := opening == json.Delim('[')
	if inArray {
		opening, _ = d.Token()
	}
	has, isMessage := map[string]bool{}, false
	for opening == json.Delim('{') && d.More() {
		token, err := d.Token()
		name, _ := token.(string)
		if known := knownName(name); known != "" && known != "ts" && known != "text" {
			return FormatMessages
		}
		var value json.RawMessage
		if has[name] = true; err != nil || d.Decode(&value) != nil {
			break
		}
		isMessage = isMessage || name == "type" && string(value) == `"message"`
	}
	switch {
	case isMessage && has["ts"]:
		return FormatSlack
	case !inArray && !has["ts"] && !has["text"] && (has["messages"] || has["chats"] || has["personal_information"] || has["about"]):
		return FormatTelegram
	}
	return FormatMessages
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
			return nil, r.tooLong(r.line)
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
	return fmt.Errorf("read %s: %w", place(r.file, r.line), err)
}

func (r *reader) tooLong(line int) error {
	if r.isList {
		return r.malformed(line, "the entry, with its list of members, is longer than the limit of %s", input.FormatSize(listedBytesMax))
	}
	return r.malformed(line, "the message is longer than the limit of %s", input.FormatSize(itemBytesMax))
}

// warn records a warning about a line of the current file.
func (r *reader) warn(line int, text string) { r.warnings.add(r.file, line, text) }

package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/vipkv/vipkv/proto/input"
)

// readJSON reads an array of objects, or one object after another, and passes each valid one to take.
func (r *reader) readJSON(take func(line int, b []byte) error) error {
	for {
		c, err := r.skip(space)
		switch start, _ := r.in.Peek(3); {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case string(start) == "\ufeff": // from files that were concatenated
			_, err = r.in.Discard(len(start))
		case c == '[':
			err = r.readArray(take)
		default:
			err = r.readTopLevel(take)
		}
		if err != nil {
			return err
		}
	}
}

// readTopLevel reads an object that fills one line, or that is indented over several lines, as jq prints it.
func (r *reader) readTopLevel(take func(line int, b []byte) error) error {
	line := r.line
	next := r.nextLine
	if start, _ := r.in.Peek(2); string(start) == "{\n" || string(start) == "{\r" {
		next = r.nextObject
	}
	b, err := next()
	if err != nil {
		return err
	}
	return r.object(line, b, take)
}

// readArray reads an array of objects, from its opening bracket to its closing one.
func (r *reader) readArray(take func(line int, b []byte) error) error {
	for first := true; ; first = false {
		_, _ = r.in.Discard(1) // the bracket or the comma, which is buffered
		c, err := r.skip(space)
		if line := r.line; err == nil && c == '{' {
			var b []byte
			if b, err = r.nextObject(); err == nil {
				err = r.object(line, b, take)
			}
			if err == nil {
				c, err = r.skip(space)
			}
			if err == nil && c == ',' {
				continue
			}
		} else if err == nil && c == ']' && !first {
			return r.malformed(line, "a comma comes before ']'; remove it")
		} else if err == nil && (c != ']' || r.seenJSON) {
			return r.malformed(line, "the array must hold messages, each an object in { }")
		}
		switch {
		case err == io.EOF:
			return r.malformed(r.line, "the file ends before the ] of its array; it may have been cut off")
		case err != nil:
			return err
		case c != ']':
			return r.malformed(r.line, "a comma or ] must follow a message of an array")
		}
		_, err = r.in.Discard(1)
		return err
	}
}

// nextObject returns the bytes from an opening brace to the one that matches it. It leaves all checks to r.object: if
// there is no such brace, it returns what it has read.
func (r *reader) nextObject() (b []byte, err error) {
	inString, escaped, depth := false, false, 0
	for closed := false; !closed && len(b) <= r.objectBytesMax(); {
		if _, err := r.in.Peek(1); err == io.EOF {
			break
		} else if err != nil {
			return nil, r.readError(err)
		}
		part, _ := r.in.Peek(min(r.in.Buffered(), r.objectBytesMax()+1-len(b))) // cannot fail: the bytes are buffered
		n := 0
		for ; n < len(part) && !closed; n++ {
			switch c := part[n]; {
			case escaped:
				escaped = false
			case c == '"':
				inString = !inString
			case inString:
				escaped = c == '\\'
			case c == '{':
				depth++
			case c == '}':
				depth--
				closed = depth == 0
			}
		}
		b, r.line = append(b, part[:n]...), r.line+bytes.Count(part[:n], []byte("\n"))
		_, _ = r.in.Discard(n)
	}
	return b, nil
}

// object passes b, which begins on the given line, to take if it is a valid object.
func (r *reader) object(line int, b []byte, take func(line int, b []byte) error) error {
	r.seenJSON = true
	if len(bytes.TrimSpace(b)) == 0 { // a line of space that is not ASCII
		return nil
	}
	b = bytes.TrimRight(b, space)
	err := r.checkObject(line, b)
	if err == nil {
		err = take(line, b)
	}
	if len(b) > r.objectBytesMax() { // its end is unknown, so nothing after it can be read
		return err
	}
	return r.tolerate(err)
}

func (r *reader) checkObject(line int, b []byte) error {
	lineAt := func(offset int) int { return line + input.LineAt(b, offset) - 1 }
	whole, err := json.RawMessage(b), error(nil)
	if !json.Valid(b) || b[0] != '{' { // only a decoder says what is wrong
		whole = nil
		err = json.NewDecoder(bytes.NewReader(b)).Decode(&whole)
	}
	switch syntax, isSyntax := errors.AsType[*json.SyntaxError](err); {
	case isSyntax:
		offset, cause := input.SyntaxFault(b, syntax)
		return r.malformed(lineAt(offset), "%s", cause)
	case len(b) > r.objectBytesMax():
		return r.tooLong(line)
	case err != nil:
		return r.malformed(line, "the object is not closed; it may have been cut off")
	case b[0] != '{':
		return r.malformed(line, "a message must be an object, in { }")
	case len(whole) < len(b):
		return r.malformed(line, "%.20q follows the object; a line must hold one message and nothing else", b[len(whole):])
	}
	if i := input.LoneSurrogate(b); i >= 0 {
		r.warn(lineAt(i), `half of a character, such as \ud83d from an emoji that was cut, is stored as U+FFFD`)
	}
	return r.checkText(line, b)
}

// plainObject reads a valid object that has the fields of a message.
func (r *reader) plainObject(line int, b []byte) error {
	return r.message(line, r.columns.withNested(splitObject(b)))
}

package importer

import (
	"encoding/json"
	"io"
)

// This file walks through a JSON document that is too large for memory. Each function begins at the first byte of a value,
// after any space, and consumes that value.

// expect returns the next byte after any space, without consuming it. The file must not end before it.
func (r *reader) expect() (byte, error) {
	c, err := r.skip(space)
	if err == io.EOF {
		err = r.cutOff()
	}
	return c, err
}

func (r *reader) cutOff() error {
	return r.malformed(r.line, "the file ends inside the JSON document; it may have been cut off")
}

// eachPart calls read for each part of an array or an object, whose brackets are given.
func (r *reader) eachPart(opening, closing byte, read func() error) error {
	c, err := r.expect()
	if err == nil && c != opening {
		err = r.malformed(r.line, "%q is expected here", opening)
	}
	for first := true; err == nil && c != closing; first = false {
		_, _ = r.in.Discard(1) // the bracket or the comma, which is buffered
		if c, err = r.expect(); err == nil && c == closing && !first {
			return r.malformed(r.line, "a comma comes before %q; remove it", closing)
		} else if err != nil || c == closing {
			break
		}
		if err = read(); err == nil {
			c, err = r.expect()
		}
		if err == nil && c != ',' && c != closing {
			err = r.malformed(r.line, "a comma or %c is missing", closing)
		}
	}
	if err == nil {
		_, err = r.in.Discard(1)
	}
	return err
}

// eachObject passes each object of an array to take, if it is valid JSON.
func (r *reader) eachObject(take func(line int, b []byte) error) error {
	return r.eachPart('[', ']', func() error {
		line := r.line
		b, err := r.nextValue(true)
		if err != nil {
			return err
		}
		return r.object(line, b, take)
	})
}

// eachField calls read with the name of each field of an object. read must consume the field's value.
func (r *reader) eachField(read func(name string) error) error {
	return r.eachPart('{', '}', func() error {
		name, err := r.nextField()
		if err != nil {
			return err
		}
		if c, err := r.expect(); err != nil {
			return err
		} else if c != ':' || !name.isText() {
			return r.malformed(r.line, "a field needs a name in double quotes, and a colon")
		}
		_, _ = r.in.Discard(1) // the colon, which is buffered
		if _, err := r.expect(); err != nil {
			return err
		}
		return read(name.text)
	})
}

// nextField returns a value of up to objectBytesMax, as a field without a name.
func (r *reader) nextField() (f field, err error) {
	line := r.line
	if f.raw, err = r.nextValue(true); err != nil {
		return f, err
	}
	if err := r.checkText(line, f.raw); err != nil {
		return f, err
	}
	if !json.Valid(f.raw) || f.isText() && json.Unmarshal(f.raw, &f.text) != nil {
		return f, r.malformed(line, "%.40q is not valid JSON", f.raw)
	}
	return f, nil
}

// skipValue discards a value of any length.
func (r *reader) skipValue() error {
	_, err := r.nextValue(false)
	return err
}

// nextValue finds the end of a value by its quotes and brackets, and checks nothing else. With keep, it returns the value,
// which must not be longer than objectBytesMax.
func (r *reader) nextValue(keep bool) (b []byte, err error) {
	line, inString, escaped := r.line, false, false
	for depth, length := 0, 0; ; length++ {
		c, err := r.in.ReadByte()
		if err == io.EOF {
			return nil, r.cutOff()
		} else if err != nil {
			return nil, r.readError(err)
		}
		closes := c == '}' || c == ']'
		if depth == 0 && !inString && (closes || c == ',' || c == ':' || c <= ' ') { // the end of a number or a word
			if length == 0 {
				return nil, r.malformed(line, "a value is missing before %q", c)
			}
			return b, r.in.UnreadByte()
		}
		if keep {
			if b = append(b, c); len(b) > r.objectBytesMax() {
				return nil, r.tooLong(line)
			}
		}
		if c == '\n' {
			r.line++
		}
		switch {
		case escaped:
			escaped = false
			continue
		case c == '"':
			inString = !inString
		case inString:
			escaped = c == '\\'
		case c == '{' || c == '[':
			depth++
		case closes:
			depth--
		}
		if depth == 0 && !inString && (closes || c == '"') {
			return b, nil
		}
	}
}

// expectEnd fails if anything but space is left.
func (r *reader) expectEnd() error {
	switch _, err := r.skip(space); err {
	case io.EOF:
		return nil
	case nil:
		return r.malformed(r.line, "text follows the JSON document")
	default:
		return err
	}
}

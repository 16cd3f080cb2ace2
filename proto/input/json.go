package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// DecodeJSON decodes the content of a file with one JSON document into v. Unknown fields and data after the document
// are errors. An error gives the line, and no value of the document. DecodeJSON skips a byte order mark.
func DecodeJSON(b []byte, v any) error {
	if err := checkEncoding(b); err != nil {
		return err
	}
	b = bytes.TrimPrefix(b, []byte(byteOrderMark))
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return explainJSON(b, err)
	}
	if rest := bytes.TrimLeft(b[d.InputOffset():], " \t\r\n"); len(rest) > 0 {
		return fmt.Errorf("line %d: unexpected data follows the JSON document", LineAt(b, len(b)-len(rest)))
	}
	return nil
}

// LineAt returns the number, from 1, of the line that holds b[offset].
func LineAt(b []byte, offset int) int {
	return 1 + bytes.Count(b[:min(max(offset, 0), len(b))], []byte("\n"))
}

// explainJSON rewords an error of package json for the author of the document b.
func explainJSON(b []byte, err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case err == io.EOF:
		return errors.New("the text is empty")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("line %d: the text ends inside the JSON document", LineAt(b, len(bytes.TrimRight(b, " \t\r\n"))))
	case errors.As(err, &syntax):
		offset, cause := SyntaxFault(b, syntax)
		return fmt.Errorf("line %d: %s", LineAt(b, offset), cause)
	case errors.As(err, &kind):
		where := "the document"
		walkJSON(b, func(path string, end int) bool {
			if path != "" {
				where = path
			}
			return end < int(kind.Offset)
		})
		return fmt.Errorf("line %d: %s must be %s", LineAt(b, int(kind.Offset)-1), where, kindName(kind.Type))
	}
	message := strings.TrimPrefix(err.Error(), "json: ")
	if quoted, ok := strings.CutPrefix(message, "unknown field "); ok {
		name, _ := strconv.Unquote(quoted)
		if line := lineOfField(b, name); line > 0 {
			return fmt.Errorf("line %d: %s", line, message)
		}
	}
	return errors.New(message)
}

// SyntaxFault says where the JSON text b goes wrong, and why. The error's own offset lies behind the whole character or escape.
func SyntaxFault(b []byte, err *json.SyntaxError) (offset int, cause string) {
	end := min(int(err.Offset), len(b))
	from := max(end-len(`\u0000`), 0)
	if i := bytes.Index(b[from:end], []byte(`\u`)); i >= 0 && strings.Contains(err.Error(), "escape") && strings.Contains(err.Error(), `\u`) {
		return from + i, `\u needs four hexadecimal digits; write a backslash as \\`
	}
	offset = max(end-1, 0)
	for i := offset; i >= max(end-utf8.UTFMax, 0); i-- {
		if _, size := utf8.DecodeRune(b[i:]); i+size > offset && size > 1 {
			offset = i
		}
	}
	return offset, syntaxCause(b, offset)
}

// syntaxCause says why a JSON text cannot continue with b[offset].
func syntaxCause(b []byte, offset int) string {
	before := bytes.TrimRight(b[:offset], " \t\r\n")
	afterComma := bytes.HasSuffix(before, []byte(","))
	switch r, _ := utf8.DecodeRune(b[offset:]); {
	case (r == ']' || r == '}') && afterComma:
		return fmt.Sprintf("a comma comes before %q; remove it", r)
	case r == '/' || r == '#':
		return fmt.Sprintf("unexpected %q; JSON has no comments", r)
	case strings.ContainsRune("'“”‘’", r):
		return fmt.Sprintf("unexpected %c; JSON needs straight double quotes", r)
	case r < ' ':
		return fmt.Sprintf("a string contains %q; close the string, or write the character as an escape", r)
	case bytes.HasSuffix(b[:offset], []byte(`\`)):
		return fmt.Sprintf(`\%c is not an escape; write a backslash as \\`, r)
	case r == utf8.RuneError:
		return "not valid UTF-8"
	default:
		return fmt.Sprintf("not valid JSON: unexpected %q", r)
	}
}

func kindName(t reflect.Type) string {
	switch k := t.Kind(); {
	case k == reflect.String:
		return "a string, in double quotes"
	case k == reflect.Bool:
		return "true or false, without quotes"
	case k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "a string in base64"
	case k == reflect.Slice || k == reflect.Array:
		return "an array, in [ ]"
	case k == reflect.Struct || k == reflect.Map:
		return "an object, in { }"
	case k == reflect.Float32 || k == reflect.Float64:
		return "a number, without quotes"
	}
	return "a whole number in the field's range, without quotes"
}

// walkJSON calls visit for the values of a document in order, until visit returns false or the syntax is wrong. path
// has the form a[0].b, and end is the offset after the value's first token. Deeply nested values end the walk too.
func walkJSON(b []byte, visit func(path string, end int) bool) {
	const pathBytesMax = 1024
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var walk func(path string) bool
	walk = func(path string) bool {
		start, err := d.Token()
		if err != nil || len(path) > pathBytesMax || !visit(strings.TrimPrefix(path, "."), int(d.InputOffset())) {
			return false
		}
		if _, nested := start.(json.Delim); !nested {
			return true
		}
		for i := 0; d.More(); i++ {
			step := "[" + strconv.Itoa(i) + "]"
			if start == json.Delim('{') {
				name, err := d.Token()
				if err != nil {
					return false
				}
				step = fmt.Sprint(".", name)
			}
			if !walk(path + step) {
				return false
			}
		}
		_, err = d.Token()
		return err == nil
	}
	walk("")
}

// LineOfJSON returns the line on which the value with a path such as a[0].b begins, or 0 if there is no such value.
func LineOfJSON(b []byte, path string) (line int) {
	walkJSON(b, func(p string, end int) bool {
		if strings.EqualFold(p, path) {
			line = LineAt(b, end-1)
		}
		return line == 0
	})
	return line
}

// lineOfField returns the line of the first field with a name. It returns 0 if objects of different kinds have such a
// field, because the field may be right in some of them.
func lineOfField(b []byte, name string) (line int) {
	index, first := regexp.MustCompile(`\[\d+\]`), ""
	walkJSON(b, func(path string, end int) bool {
		if path != name && !strings.HasSuffix(path, "."+name) {
			return true
		}
		if path = index.ReplaceAllString(path, ""); line == 0 {
			line, first = LineAt(b, end-1), path
		} else if path != first {
			line = 0
		}
		return line != 0
	})
	return line
}

// RepeatedField returns a name that the valid JSON object b has twice, in any case, or nil. It does not look into nested
// objects. Its time grows with the square of the number of fields.
func RepeatedField(b []byte) []byte {
	var names [][]byte
	for i, depth, isName := 0, 0, true; i < len(b); i++ {
		switch b[i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case ',':
			isName = depth == 1
		case '"':
			start := i
			for i++; b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
			if !isName {
				continue
			}
			name := unquote(b[start : i+1])
			if slices.ContainsFunc(names, func(earlier []byte) bool { return bytes.EqualFold(earlier, name) }) {
				return name
			}
			names, isName = append(names, name), false
		}
	}
	return nil
}

// unquote returns the text of a valid JSON string.
func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // cannot fail
	return []byte(text)
}

// LoneSurrogate returns the offset in the valid JSON text b of the first escape, such as \ud83d, that is half of a
// UTF-16 pair without its partner. Decoding turns it into U+FFFD. The result is -1 if there is none.
func LoneSurrogate(b []byte) int {
	const escapeBytes = len(`\uXXXX`)
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		if r := escapedRune(b[i:]); utf16.IsSurrogate(r) {
			if utf16.DecodeRune(r, escapedRune(b[i+escapeBytes:])) == utf8.RuneError {
				return i
			}
			i += escapeBytes
		}
		i++ // skip the escaped character, which may be another backslash
	}
	return -1
}

// escapedRune returns the value of the escape \uXXXX at the start of b, or 0 if there is none.
func escapedRune(b []byte) rune {
	digits, ok := bytes.CutPrefix(b, []byte(`\u`))
	if !ok {
		return 0
	}
	n, _ := strconv.ParseUint(string(digits[:4]), 16, 16) // valid JSON has four hex digits here
	return rune(n)
}

// InvalidUTF8 returns the offset of the first byte of b that is not valid UTF-8, or -1 if there is none.
func InvalidUTF8(b []byte) int {
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n == 1 {
			return i
		}
		i += n
	}
	return -1
}

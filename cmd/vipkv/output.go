package main

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto/printable"
)

// printJSON prints one document on one line.
func (a *app) printJSON(v any) error {
	e := json.NewEncoder(a.out)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// result prints the result of a command. With --json it prints the document. Otherwise it prints format and args, like
// printf.
func (a *app) result(document any, format string, args ...any) error {
	if a.json {
		return a.printJSON(document)
	}
	return a.printf(format, args...)
}

// resultTable prints the document as JSON with --json, and otherwise the rows as a table.
func (a *app) resultTable(document any, rows [][]string) error {
	if a.json {
		return a.printJSON(document)
	}
	return a.table(rows)
}

// object is a JSON object under construction.
type object map[string]any

// bytes stores b in the field with the given name. Valid UTF-8 is stored as text. Other data is stored in base64, and a
// second field, name+"_encoding", is set to "base64".
func (o object) bytes(name string, b []byte) object {
	if utf8.Valid(b) {
		o[name] = string(b)
		return o
	}
	o[name] = base64.StdEncoding.EncodeToString(b)
	o[name+"_encoding"] = "base64"
	return o
}

// withText adds for each named field, which holds a 64-bit integer, a field NAME_text with its digits as a string. jq
// and JavaScript round numbers above 2^53, which all versions and timestamps are.
func (o object) withText(names ...string) object {
	for _, name := range names {
		o[name+"_text"] = fmt.Sprintf("%d", o[name])
	}
	return o
}

// expires adds the field "expires_ms", unless t is zero.
func (o object) expires(t time.Time) object {
	if !t.IsZero() {
		o["expires_ms"] = t.UnixMilli()
	}
	return o
}

// quote formats bytes for a table: unchanged if they are printable and unambiguous, else as a Go string literal.
func quote(b []byte) string {
	s := string(b)
	needsQuotes := func(r rune) bool {
		return r == utf8.RuneError || r == '"' || r == '\\' || !unicode.IsPrint(r)
	}
	if s == "" || strings.TrimSpace(s) != s || printable.ContainsFunc(s, needsQuotes) {
		return printable.Quote(s)
	}
	return s
}

// formatValue formats a single value: unchanged if it is printable text (newlines and tabs count as printable), else as
// a Go literal.
func formatValue(b []byte) string {
	s := string(b)
	needsQuotes := func(r rune) bool {
		return r == utf8.RuneError || (!unicode.IsPrint(r) && r != '\n' && r != '\t')
	}
	if printable.ContainsFunc(s, needsQuotes) {
		return printable.Quote(s)
	}
	return s
}

// table prints rows in aligned columns. The first row is the heading.
func (a *app) table(rows [][]string) error {
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if cell = printable.Line(cell); i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	var out strings.Builder
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			cell = printable.Line(cell)
			line.WriteString(cell)
			line.WriteString(strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell)+2))
		}
		out.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	_, err := io.WriteString(a.out, out.String())
	return err
}

// note prints a line to standard error, so that it is not part of the output.
func (a *app) note(text string) { fmt.Fprintln(a.err, printable.Text(text)) }

// noteMore prints a note that a list was cut off at --limit. itemName is the plural name of the list's items, such as
// "keys".
func (a *app) noteMore(itemName string) {
	a.note("more " + itemName + " follow: --limit N shows more, --limit 0 all")
}

// printf prints text to standard output. Like table, note and report, it escapes whatever a terminal would not show as
// text. Only JSON and raw values bypass these functions.
func (a *app) printf(format string, args ...any) error {
	_, err := io.WriteString(a.out, printable.Text(fmt.Sprintf(format, args...)))
	return err
}

// printList prints a heading, and below it one line for each item.
func (a *app) printList(heading string, items []string) error {
	text := "\n" + heading + ":\n"
	for _, item := range items {
		text += "  " + printable.Line(item) + "\n"
	}
	return a.printf("%s", text)
}

// size formats a number of bytes with a binary unit, such as "1.5 MiB".
func size(n uint64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	f, unit := float64(n), 0
	for f >= 1<<10 && unit < 5 {
		f, unit = f/(1<<10), unit+1
	}
	return fmt.Sprintf("%.1f %ciB", f, " KMGTP"[unit])
}

// codec decodes command-line arguments into bytes: as hexadecimal if hex is set (--hex), and otherwise as text.
type codec struct{ hex bool }

// decode returns the bytes of an argument. label names the argument in an error.
func (c codec) decode(label, arg string) ([]byte, error) {
	if !c.hex {
		return []byte(arg), nil
	}
	b, err := hex.DecodeString(arg)
	if err != nil {
		return nil, usagef("without --hex it is taken as text", "%s %q is not hexadecimal", label, arg)
	}
	return b, nil
}

// value returns the bytes of a value argument, like decode. For the argument "-", it returns standard input without
// decoding it, and fails if the input has more than limit bytes.
func (c codec) value(a *app, arg string, limit int64) ([]byte, error) {
	if arg != "-" {
		return c.decode("value", arg)
	}
	b, err := io.ReadAll(io.LimitReader(a.in, limit+1))
	if err != nil {
		return nil, fmt.Errorf("read standard input: %w", err)
	}
	if int64(len(b)) > limit {
		return nil, usagef("", "standard input is longer than %s", size(uint64(limit)))
	}
	return b, nil
}

package cli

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

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/printable"
)

// PrintJSON prints one document on one line.
func (a *App) PrintJSON(v any) error {
	e := json.NewEncoder(a.Out)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// Result prints the result of a command. With --json it prints the document. Otherwise it prints format and args, like
// Printf.
func (a *App) Result(document any, format string, args ...any) error {
	if a.JSON {
		return a.PrintJSON(document)
	}
	return a.Printf(format, args...)
}

// ResultTable prints the document as JSON with --json, and otherwise the rows as a table.
func (a *App) ResultTable(document any, rows [][]string) error {
	if a.JSON {
		return a.PrintJSON(document)
	}
	return a.Table(rows)
}

// Object is a JSON object under construction.
type Object map[string]any

// Bytes stores b in the field with the given name. Valid UTF-8 is stored as text. Other data is stored in base64, and a
// second field, name+"_encoding", is set to "base64".
func (o Object) Bytes(name string, b []byte) Object {
	if utf8.Valid(b) {
		o[name] = string(b)
		return o
	}
	o[name] = base64.StdEncoding.EncodeToString(b)
	o[name+"_encoding"] = "base64"
	return o
}

// WithText adds for each named field, which holds a 64-bit integer, a field NAME_text with its digits as a string. jq
// and JavaScript round numbers above 2^53, which all versions and timestamps are.
func (o Object) WithText(names ...string) Object {
	for _, name := range names {
		o[name+"_text"] = fmt.Sprintf("%d", o[name])
	}
	return o
}

// Expires adds the field "expires_ms", unless t is zero.
func (o Object) Expires(t time.Time) Object {
	if !t.IsZero() {
		o["expires_ms"] = t.UnixMilli()
	}
	return o
}

// Quote formats bytes for a table: unchanged if they are printable and unambiguous, else as a Go string literal.
func Quote(b []byte) string {
	s := string(b)
	needsQuotes := func(r rune) bool {
		return r == utf8.RuneError || r == '"' || r == '\\' || !unicode.IsPrint(r)
	}
	if s == "" || strings.TrimSpace(s) != s || printable.ContainsFunc(s, needsQuotes) {
		return printable.Quote(s)
	}
	return s
}

// FormatValue formats a single value: unchanged if it is printable text (newlines and tabs count as printable), else as
// a Go literal.
func FormatValue(b []byte) string {
	s := string(b)
	needsQuotes := func(r rune) bool {
		return r == utf8.RuneError || (!unicode.IsPrint(r) && r != '\n' && r != '\t')
	}
	if printable.ContainsFunc(s, needsQuotes) {
		return printable.Quote(s)
	}
	return s
}

// Table prints rows in aligned columns. The first row is the heading.
func (a *App) Table(rows [][]string) error {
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
	_, err := io.WriteString(a.Out, out.String())
	return err
}

// Note prints a line to standard error, so that it is not part of the output.
func (a *App) Note(text string) { fmt.Fprintln(a.Err, printable.Text(text)) }

// NoteMore prints a note that a list was cut off at --limit. itemName is the plural name of the list's items, such as
// "keys".
func (a *App) NoteMore(itemName string) {
	a.Note("more " + itemName + " follow: --limit N shows more, --limit 0 all")
}

// Printf prints text to standard output. Like Table, Note and Report, it escapes whatever a terminal would not show as
// text. Only JSON and raw values bypass these functions.
func (a *App) Printf(format string, args ...any) error {
	_, err := io.WriteString(a.Out, printable.Text(fmt.Sprintf(format, args...)))
	return err
}

// PrintList prints a heading, and below it one line for each item.
func (a *App) PrintList(heading string, items []string) error {
	text := "\n" + heading + ":\n"
	for _, item := range items {
		text += "  " + printable.Line(item) + "\n"
	}
	return a.Printf("%s", text)
}

// Size formats a number of bytes with a binary unit, such as "1.5 MiB".
func Size(n uint64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	f, unit := float64(n), 0
	for f >= 1<<10 && unit < 5 {
		f, unit = f/(1<<10), unit+1
	}
	return fmt.Sprintf("%.1f %ciB", f, " KMGTP"[unit])
}

// Codec decodes command-line arguments into bytes: as hexadecimal if Hex is set (--hex), and otherwise as text.
type Codec struct{ Hex bool }

// Decode returns the bytes of an argument. label names the argument in an error.
func (c Codec) Decode(label, arg string) ([]byte, error) {
	if !c.Hex {
		return []byte(arg), nil
	}
	b, err := hex.DecodeString(arg)
	if err != nil {
		return nil, Usagef("without --hex it is taken as text", "%s %q is not hexadecimal", label, arg)
	}
	return b, nil
}

// Value returns the bytes of a value argument, like Decode. For the argument "-", it returns standard input without
// decoding it, and fails if the input has more than limit bytes.
func (c Codec) Value(a *App, arg string, limit int64) ([]byte, error) {
	if arg != "-" {
		return c.Decode("value", arg)
	}
	b, err := io.ReadAll(io.LimitReader(a.In, limit+1))
	if err != nil {
		return nil, fmt.Errorf("read standard input: %w", err)
	}
	if int64(len(b)) > limit {
		return nil, Usagef("", "standard input is longer than %s", Size(uint64(limit)))
	}
	return b, nil
}

// Sender adds the field "sender", if the record has one.
func (o Object) Sender(r client.Record) Object {
	if r.Sender != "" {
		o["sender"] = r.Sender
	}
	return o
}

// OriginalTime adds the field "time_ms", if the record has an original time.
func (o Object) OriginalTime(r client.Record) Object {
	if !r.OriginalTime.IsZero() {
		o["time_ms"] = r.OriginalTime.UnixMilli()
	}
	return o
}

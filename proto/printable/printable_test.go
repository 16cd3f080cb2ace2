package printable_test

import (
	"strconv"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto/printable"
)

func TestEscapes(t *testing.T) {
	for text, want := range map[string]string{
		"":                      "",
		`plain "é" 你好\n 🙂`:      `plain "é" 你好\n 🙂`,
		"a\x1b[8m\u202eb":       `a\x1b[8m\u202eb`,
		"x\r\nhint:\t\u2028":    `x\r\nhint:\t\u2028`,
		"\xff\u009b\ufffd\x00.": `\xff\u009b` + "\ufffd" + `\x00.`,
	} {
		if got := printable.Line(text); got != want {
			t.Errorf("Line(%q) = %q, want %q", text, got, want)
		}
	}
	if got := printable.Text("a\n\tb\r"); got != "a\n\tb\\r" {
		t.Errorf("Text returns %q", got)
	}
}

func TestJoinersStayWhereTheyJoin(t *testing.T) {
	for text, want := range map[string]string{
		"👩🏽\u200d🚀 ❤\ufe0f\u200d🔥":  "👩🏽\u200d🚀 ❤\ufe0f\u200d🔥",
		"می\u200cروم":               "می\u200cروم",
		"\u200dad\u200cmin é\u200d": `\u200dad\u200cmin é\u200d`,
		"👩\u200d\u200d\u202e":       "👩\u200d" + `\u200d\u202e`,
	} {
		if line, quoted := printable.Line(text), printable.Quote(text); line != want || quoted != `"`+want+`"` {
			t.Errorf("%q: Line returns %q, and Quote %q", text, line, quoted)
		}
	}
}

func FuzzLine(f *testing.F) {
	f.Add("a\x1b[2K\xff\u202e\n")
	f.Add("👩\u200d\u200d🚀\xff\u200d\"")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := strconv.Unquote(printable.Quote(text)); err != nil || got != text {
			t.Errorf("Quote(%q) reads as %q, %v", text, got, err)
		}
		line := printable.Line(text)
		if !utf8.ValidString(line) || printable.ContainsFunc(line, func(r rune) bool { return !unicode.IsGraphic(r) }) ||
			printable.Line(line) != line {
			t.Errorf("Line(%q) = %q", text, line)
		}
	})
}

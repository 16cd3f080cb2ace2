package printable_test

import (
	"strings"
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

func FuzzLine(f *testing.F) {
	f.Add("a\x1b[2K\xff\u202e\n")
	f.Fuzz(func(t *testing.T, text string) {
		line := printable.Line(text)
		if !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsGraphic(r) }) ||
			printable.Line(line) != line {
			t.Errorf("Line(%q) = %q", text, line)
		}
	})
}

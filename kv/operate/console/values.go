package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto"
	visible "github.com/vipkv/vipkv/proto/printable"
)

const (
	// previewBytes is how much of a value a list shows, and valueBytesMax how much its own page does.
	previewBytes  = 160
	valueBytesMax = 64 << 10
	// indentDepthMax bounds the nesting of JSON that is indented, which grows with the square of its depth.
	indentDepthMax = 32
)

// formatsOf returns the ways to show a value, the best first.
func formatsOf(value []byte) []string {
	control := func(r rune) bool { return r < ' ' && r != '\n' && r != '\r' && r != '\t' }
	switch trimmed := bytes.TrimSpace(value); {
	case !utf8.Valid(value) || bytes.ContainsFunc(value, control):
		return []string{"hex", "text"}
	case len(trimmed) > 0 && (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(value):
		return []string{"JSON", "text", "hex"}
	}
	return []string{"text", "hex"}
}

// shorten cuts a text between two characters.
func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	for end := limit; limit > max(end-utf8.UTFMax, 0) && !utf8.RuneStart(text[limit]); {
		limit--
	}
	return text[:limit] + "…"
}

// preview returns the beginning of a value.
func preview(value []byte) string {
	if formatsOf(value)[0] == "hex" {
		return shorten(fmt.Sprintf("% x", value[:min(len(value), previewBytes)]), previewBytes)
	}
	return shorten(string(value[:min(len(value), previewBytes+1)]), previewBytes)
}

// valueWidget shows a value in the format that the address chooses.
func valueWidget(title string, value []byte, q query) widget {
	formats := formatsOf(value)
	format := formats[max(0, slices.Index(formats, q.Get("as")))]
	w := widget{Title: title, Width: 8, Empty: "It is empty.", Code: []string{}}
	for _, f := range formats {
		w.Tabs = append(w.Tabs, choice{f, q.with("as", f), f == format})
	}
	var indented bytes.Buffer
	if format == "JSON" && depthOf(value) <= indentDepthMax && json.Indent(&indented, value, "", "  ") == nil {
		value = indented.Bytes()
	}
	if len(value) > valueBytesMax {
		w.Note = "Only the first " + size(valueBytesMax) + "."
	}
	shown := hex.Dump(value[:min(len(value), valueBytesMax)])
	if format != "hex" {
		shown = visible.Text(shorten(string(value), valueBytesMax)) // JSON would replace invalid bytes
	}
	if shown != "" {
		w.Code = strings.Split(strings.TrimSuffix(shown, "\n"), "\n")
	}
	return w
}

// depthOf returns how deep valid JSON is nested.
func depthOf(value []byte) (deepest int) {
	depth, inString := 0, false
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{' || c == '[':
			depth++
			deepest = max(deepest, depth)
		case c == '}' || c == ']':
			depth--
		}
	}
	return deepest
}

// versionCell shows a commit timestamp as a time and a number.
func versionCell(version uint64) cell {
	c := timeCell(proto.Timestamp(version).Physical())
	c.Sub = fmt.Sprint(version)
	return c
}

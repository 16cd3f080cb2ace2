// Package printable makes any text safe to show to a person. It replaces control characters, direction marks, other
// invisible characters and invalid UTF-8 by escapes such as \x1b and \u202e. It leaves all other characters, also
// backslashes, so escaping a text twice is harmless.
package printable

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line escapes a text that must stay on one line, such as a cell of a table.
func Line(text string) string { return escape(text, "") }

// Text is like Line, but keeps line feeds and tabs.
func Text(text string) string { return escape(text, "\n\t") }

func escape(text, keep string) string {
	var out strings.Builder
	copied := 0
	for i, n := 0, 0; i < len(text); i += n {
		var r rune
		r, n = utf8.DecodeRuneInString(text[i:])
		if invalid := r == utf8.RuneError && n == 1; !invalid && (unicode.IsGraphic(r) || strings.ContainsRune(keep, r)) {
			continue
		}
		quoted := strconv.Quote(text[i : i+n])
		out.WriteString(text[copied:i])
		out.WriteString(quoted[1 : len(quoted)-1])
		copied = i + n
	}
	if copied == 0 {
		return text
	}
	return out.String() + text[copied:]
}

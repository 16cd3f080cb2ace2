// Package printable makes any text safe to show to a person. It replaces control characters, direction marks, other
// invisible characters and invalid UTF-8 by escapes such as \x1b and \u202e. It leaves all other characters, also
// backslashes, so escaping a text twice is harmless. It also leaves the joiners in emoji and in words of scripts such as Persian.
package printable

import (
	"iter"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line escapes a text that must stay on one line, such as a cell of a table.
func Line(text string) string { return escape(text, "") }

// Text is like Line, but keeps line feeds and tabs.
func Text(text string) string { return escape(text, "\n\t") }

// Quote is like strconv.Quote, but keeps the joiners that Line keeps.
func Quote(text string) string {
	out := []byte{'"'}
	for part, joiner := range splitAtJoiners(text) {
		quoted := strconv.Quote(part)
		out = append(append(out, quoted[1:len(quoted)-1]...), joiner...)
	}
	return string(append(out, '"'))
}

// ContainsFunc is like strings.ContainsFunc, but skips the joiners that Line keeps.
func ContainsFunc(text string, f func(rune) bool) bool {
	for part := range splitAtJoiners(text) {
		if strings.ContainsFunc(part, f) {
			return true
		}
	}
	return false
}

// splitAtJoiners yields the parts of a text, each with the joiner that follows it. The last one has none.
func splitAtJoiners(text string) iter.Seq2[string, string] {
	return func(yield func(part, joiner string) bool) {
		start := 0
		for i, r := range text {
			if !joins(text[:i], r) {
				continue
			}
			if !yield(text[start:i], string(r)) {
				return
			}
			start = i + utf8.RuneLen(r)
		}
		yield(text[start:], "")
	}
}

// joins reports whether r is a joiner or non-joiner that can change how the text before it looks. Elsewhere, it would only
// hide the difference between two names.
func joins(before string, r rune) bool {
	if !unicode.Is(unicode.Join_Control, r) {
		return false
	}
	last, _ := utf8.DecodeLastRuneInString(before)
	return last >= utf8.RuneSelf && last != utf8.RuneError && unicode.In(last, unicode.L, unicode.M, unicode.S) &&
		!unicode.In(last, unicode.Latin, unicode.Greek, unicode.Cyrillic, unicode.Han)
}

func escape(text, keep string) string {
	var out strings.Builder
	copied := 0
	for i, n := 0, 0; i < len(text); i += n {
		var r rune
		r, n = utf8.DecodeRuneInString(text[i:])
		if invalid := r == utf8.RuneError && n == 1; !invalid && (unicode.IsGraphic(r) || joins(text[:i], r) || strings.ContainsRune(keep, r)) {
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

package input

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// PrefixDoubt says why a prefix of keys or streams probably matches other names than its writer meant: it looks like a
// list or a pattern, or has stray characters around it. The result is empty for a plain prefix, and for binary data.
func PrefixDoubt(prefix string) string {
	if !utf8.ValidString(prefix) ||
		strings.ContainsFunc(prefix, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) {
		return ""
	}
	invisible := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	first, _ := utf8.DecodeRuneInString(prefix)
	switch {
	case strings.Contains(prefix, "*"):
		return "a prefix has no wildcards"
	case strings.ContainsAny(prefix, ",，、"):
		return "a comma is part of the prefix, and does not separate two"
	case strings.TrimFunc(prefix, invisible) != prefix:
		return "the space at its beginning or end is part of the prefix"
	case strings.Contains(prefix, "/ "), strings.Contains(prefix, "/;"), strings.Contains(prefix, "/|"):
		return "this is one prefix, and not a list"
	case strings.ContainsRune(`"'“‘`, first):
		return "the quotes are part of the prefix"
	}
	return ""
}

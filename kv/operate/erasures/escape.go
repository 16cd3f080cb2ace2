package erasures

import (
	"regexp"
	"strings"

	"github.com/vipkv/vipkv/kv/tenant/position"
)

// A spreadsheet runs an id such as =1+1, and rewrites one such as +4915112345678. An apostrophe in front keeps it text. But an id
// may itself begin with an apostrophe, so the rest of the line must say whether one was added. A position does, because its
// checksum covers the id. A line without a position has the word escapedMark in its place.

const (
	apostrophe  = "'"
	escapedMark = "escaped"
)

// needsEscape reports whether a spreadsheet may take an id for a formula, a number, a date or a truth value, or drop its apostrophe.
func needsEscape(user string) bool {
	const (
		month  = `(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*`
		filler = `([-+.,:/%()\s\p{Sc}]|[ap]m|` + month + `)*`
		number = `(` + filler + `\d(e[-+]?\d)?)+` + filler
	)
	return regexp.MustCompile(`(?i)^\s*([-=+@'＝＋－＠]|(true|false)\s*$|` + number + `$)`).MatchString(user)
}

// unescape returns the id and the position that two fields of a line stand for.
func unescape(field, place string) (user, _ string) {
	user, escaped := strings.CutPrefix(field, apostrophe)
	if place == escapedMark {
		return user, ""
	}
	if escaped && place != "" {
		if _, err := position.Parse(user, place); err == nil {
			return user, place
		}
	}
	return field, place
}

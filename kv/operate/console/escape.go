package console

import (
	"encoding/json"
	"regexp"

	visible "github.com/vipkv/vipkv/proto/printable"
)

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// escapeTexts escapes the invisible characters in all strings of a page, whoever wrote them. A browser would obey
// direction marks, and a command with a line break would run as soon as it is pasted.
func escapeTexts(page []byte) []byte {
	return jsonString.ReplaceAllFunc(page, func(literal []byte) []byte {
		var text string
		if json.Unmarshal(literal, &text) != nil || visible.Line(text) == text {
			return literal
		}
		escaped, _ := json.Marshal(visible.Line(text)) // cannot fail for a string
		return escaped
	})
}

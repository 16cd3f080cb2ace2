package console

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto/credential"
)

// escapeName returns a key or a stream's name as visible text. Each invisible byte, and each backslash, becomes \xNN. So the
// text can be shown, typed, and passed in a link, and unescapeName returns the same bytes.
func escapeName(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); {
		r, n := utf8.DecodeRuneInString(name[i:])
		if r != utf8.RuneError && r != '\\' && unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			n = 1
			fmt.Fprintf(&b, `\x%02x`, name[i])
		}
		i += n
	}
	return b.String()
}

// unescapeName is the inverse of escapeName. A backslash that begins no \xNN stands for itself.
func unescapeName(text string) string {
	var b strings.Builder
	for i := 0; i < len(text); i++ {
		if strings.HasPrefix(text[i:], `\x`) && i+4 <= len(text) {
			if n, err := strconv.ParseUint(text[i+2:i+4], 16, 8); err == nil {
				b.WriteByte(byte(n))
				i += 3
				continue
			}
		}
		b.WriteByte(text[i])
	}
	return b.String()
}

// quoted returns a text as one argument of a shell. A text with invisible characters cannot be pasted safely, so it becomes a
// placeholder. Backslashes stand outside the quotes, because fish takes them for escapes there.
func quoted(text string) string {
	switch plain := strings.ReplaceAll(text, `\`, "/"); {
	case escapeName(plain) != plain:
		return "NAME"
	case text != "" && strings.Trim(text, credential.Alphabet+"/._-:,+@") == "":
		return text
	}
	return "'" + strings.NewReplacer("'", `'\''`, `\`, `'\\'`).Replace(text) + "'"
}

// argument is quoted for a name that must not be taken for a flag. No flag may follow it.
func argument(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + quoted(name)
	}
	return quoted(name)
}

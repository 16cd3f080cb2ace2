package corpus

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func FuzzReadTexts(f *testing.F) {
	for _, seed := range []string{"", `{"text":"a"}` + "\n" + `{"text":""}`, `{}`, "\x1f\x8b", `{"text":"` + strings.Repeat("x", 9000) + `"}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		texts, err := read(bytes.NewReader(file))
		if (err == nil) != (len(texts) > 0) || slices.ContainsFunc(texts, func(b []byte) bool { return len(b) > textBytesMax }) {
			t.Errorf("%d texts, %v", len(texts), err)
		}
	})
}

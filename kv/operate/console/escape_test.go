package console

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestAllTextsOfAPageAreEscaped(t *testing.T) {
	page, err := json.Marshal(map[string]any{"rows": []string{"zone=a\x1b[8m\u202eb", `a\"<b>`, "rm\n"}, "n": 1.5})
	if err != nil {
		t.Fatal(err)
	}
	var got struct{ Rows []string }
	if err := json.Unmarshal(escapeTexts(page), &got); err != nil ||
		!slices.Equal(got.Rows, []string{`zone=a\x1b[8m\u202eb`, `a\"<b>`, `rm\n`}) {
		t.Errorf("%q, %v", got.Rows, err)
	}
}

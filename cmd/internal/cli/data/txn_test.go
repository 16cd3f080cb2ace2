package data

import (
	"slices"
	"strings"
	"testing"
)

func FuzzParseStep(f *testing.F) {
	for _, line := range []string{"check a >= -1", `check "a b" = x y`, "check a absent", "put a 1",
		`send --quiet --label "a b" --thread=2 room ada --label x`, `add-member --history room ada "b b"`, "remove-member room ada"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		s, err := parseStep(line)
		if err == nil && s.Verb == "check" && !strings.Contains(line, " "+s.check.operator) {
			t.Errorf("%q was read as %+v", line, s)
		}
		if err == nil && s.Verb == "send" && !strings.HasSuffix(line, " "+string(s.send.Record.Body)) {
			t.Errorf("%q sends %q", line, s.send.Record.Body)
		}
	})
}

func FuzzSeqRanges(f *testing.F) {
	for _, text := range []string{"2,5-9", "1 - 2", "3-1", "0", "-"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var first, again seqRanges
		if first.Set(text) == nil && (again.Set(first.String()) != nil || !slices.Equal(first, again)) {
			t.Errorf("%q was read as %v, and then as %v", text, first, again)
		}
	})
}

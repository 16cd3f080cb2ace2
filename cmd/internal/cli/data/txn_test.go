package data

import (
	"strings"
	"testing"
)

func FuzzParseStep(f *testing.F) {
	for _, line := range []string{"check a >= -1", `check "a b" = x y`, "check a absent", "put a 1"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		s, err := parseStep(line)
		if err == nil && s.Verb == "check" && !strings.Contains(line, " "+s.check.operator) {
			t.Errorf("%q was read as %+v", line, s)
		}
	})
}

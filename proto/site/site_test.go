package site

import (
	"strings"
	"testing"
)

func FuzzSplit(f *testing.F) {
	for _, text := range []string{"", "key", "key;generation=", "key;generation=-1", "key;generation=7", "key;generation=99999999999999999999"} {
		f.Add(text, uint64(len(text)))
	}
	f.Fuzz(func(t *testing.T, text string, generation uint64) {
		if credential, got := Split(text); !strings.HasPrefix(text, credential) || got != 0 && credential == text {
			t.Errorf("%q has the credential %q and the generation %d", text, credential, got)
		}
		if credential, got := Split(Join(text, generation)); !strings.Contains(text, separator) && (credential != text || got != generation) {
			t.Errorf("%q at %d returns as %q at %d", text, generation, credential, got)
		}
		if got := Generation(Headers(generation)); got != generation {
			t.Errorf("the header of %d returns as %d", generation, got)
		}
	})
}

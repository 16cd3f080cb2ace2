package engine

import (
	"encoding/json"
	"strings"
	"testing"
)

// The contents of scrubFile at the gate Resumption. The stores in the samples are too small to have one.
const (
	scrubUnderWay = `{"after":17,"last":90,"left_out":true,"ended_ms":0}`
	scrubEnded    = `{"after":0,"last":0,"left_out":false,"ended_ms":1700000000000}`
)

func TestScrubFormat(t *testing.T) {
	for stored, want := range map[string]scrubState{scrubUnderWay: {After: 17, Last: 90, LeftOut: true}, scrubEnded: {EndedMs: 1700000000000}} {
		if got, err := decodeScrub(strings.NewReader(stored)); err != nil || got != want {
			t.Errorf("decoded %s as %+v, %v", stored, got, err)
		}
	}
	for _, damaged := range []string{"", scrubEnded[:30], `{"after":97,"last":90}`, `{"last":1,"ended_ms":1}`} {
		if got, err := decodeScrub(strings.NewReader(damaged)); err == nil {
			t.Errorf("decoded %q as %+v", damaged, got)
		}
	}
}

// No content of the file delays a scrub in progress, or the next one for more than its interval.
func FuzzScrubFile(f *testing.F) {
	for _, seed := range []string{scrubUnderWay, scrubEnded, "null", `{"ended_ms":-9223372036854775808}`, `{"ended_ms":9223372036854775807}`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, stored string) {
		s, err := decodeScrub(strings.NewReader(stored))
		if err != nil {
			return
		}
		if due := s.dueIn(); due > scrubInterval || s.Last != 0 && due > 0 {
			t.Errorf("with %+v, the scrub is due in %v", s, due)
		}
		saved, _ := json.Marshal(s) // cannot fail for these types
		if again, err := decodeScrub(strings.NewReader(string(saved))); err != nil || again != s {
			t.Errorf("%+v is saved as %s: %v", s, saved, err)
		}
	})
}

package callinfo

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"
)

const sampled = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func TestParseAttempt(t *testing.T) {
	for text, want := range map[string]Attempt{
		"00000000000000ff":                       {ID: 255},
		"00000000000000ff;retries=2;elapsed=340": {255, 2, 340 * time.Millisecond},
		"ff;new=1;retries=-1;elapsed=9999999999": {Elapsed: time.Hour},
	} {
		if got := ParseAttempt(text); got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func TestParseTraceParent(t *testing.T) {
	for _, text := range []string{"", "x", sampled[:54] + "0", sampled + "-x", "ff" + sampled[2:], strings.ToUpper(sampled),
		"00-" + strings.Repeat("0", 32) + sampled[35:]} {
		if ParseTraceParent(text).Sampled() {
			t.Errorf("%q is sampled", text)
		}
	}
	for _, text := range []string{sampled, "01" + sampled[2:] + "-x"} {
		if p := ParseTraceParent(text); !p.Sampled() || p.TraceID() != "4bf92f3577b34da6a3ce929d0e0e4736" {
			t.Errorf("%q: %q", text, p)
		}
	}
}

func FuzzHeaders(f *testing.F) {
	f.Add(sampled)
	f.Add("00000000000000ff;retries=2;elapsed=340")
	f.Fuzz(func(t *testing.T, text string) {
		if a := ParseAttempt(text); ParseAttempt(a.String()) != a || a.Elapsed > elapsedMax {
			t.Errorf("%q: %v", text, a)
		}
		if p := ParseTraceParent(text); p != "" {
			if fields, err := hex.DecodeString(strings.ReplaceAll(string(p), "-", "")); err != nil || len(fields) != 26 {
				t.Errorf("%q was accepted", text)
			}
		}
	})
}

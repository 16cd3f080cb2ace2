package input

import (
	"strings"
	"testing"
)

func TestPrefixDoubt(t *testing.T) {
	for want, prefixes := range map[string][]string{
		"":           {"", "user/", "chat room/", "用户/", "a:b", "a|b", "o'hara/", "\x00,", "\xff*"},
		"wildcards":  {"user/*", "*"},
		"comma":      {"a/,b/", "a/, read:b/", "a/，b/", "a/,"},
		"space":      {" a/", "a/ ", "a/\r", "\u00a0a/", "\ufeffa/", " "},
		"not a list": {"a/ b/", "a/;b/", "a/|b/"},
		"quotes":     {`"a/"`, "'a/'", "“a/”", `""`},
	} {
		for _, prefix := range prefixes {
			if got := PrefixDoubt(prefix); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%q: got %q, want %q", prefix, got, want)
			}
		}
	}
}

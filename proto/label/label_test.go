package label_test

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/label"
)

func TestCheck(t *testing.T) {
	for want, lists := range map[string][][]string{
		"":                {nil, {"a", "ü", strings.Repeat("x", 64), "thread:7"}, {"thread", "Thread:0"}, {"thread:9223372036854775807"}},
		"number of":       {{"a", "b", "c", "d", "e"}},
		"65":              {{strings.Repeat("x", 65)}},
		"1 to 64 bytes":   {{""}, {"\xff"}},
		"repeat":          {{"a", "b", "a"}},
		"only one thread": {{"thread:1", "thread:2"}},
		"must be followed": {{"thread:"}, {"thread:0"}, {"thread:07"}, {"thread:+7"}, {"thread:7 "}, {"thread:1_0"},
			{"thread:9223372036854775808"}},
	} {
		for _, labels := range lists {
			if err := label.Check("labels", labels...); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want %q", labels, err, want)
			}
		}
	}
}

// Each thread has exactly one label, so a filter by text finds all its replies.
func FuzzRoot(f *testing.F) {
	for _, seed := range []string{"thread:12", "thread:012", "thread:-1", "photo"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if root := label.Root(text); root != 0 && label.Thread(root) != text {
			t.Errorf("%q is taken for %q", text, label.Thread(root))
		}
	})
}

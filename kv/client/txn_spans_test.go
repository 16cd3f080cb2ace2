package client

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func covers(spans []Unchanged, key byte) bool {
	return slices.ContainsFunc(spans, func(u Unchanged) bool {
		k := string([]byte{key})
		return string(u.Start) <= k && (len(u.End) == 0 || k < string(u.End))
	})
}

func TestMergedSpansCoverTheSameKeysAndWidenedOnesMore(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var spans []Unchanged
		for range rapid.IntRange(0, 12).Draw(t, "spans") {
			start := rapid.ByteMax(60).Draw(t, "start")
			u := Unchanged{Start: []byte{start}}
			if length := rapid.ByteMax(9).Draw(t, "length"); length < 9 {
				u.End = []byte{start + length + 1}
			}
			spans = append(spans, u)
		}
		merged, limit := mergeSpans(slices.Clone(spans)), rapid.IntRange(-1, 5).Draw(t, "limit")
		wide := widenSpans(merged, limit)
		if len(wide) != min(len(merged), max(limit, 1)) {
			t.Fatalf("%d spans became %d", len(merged), len(wide))
		}
		for key := range byte(80) {
			if want := covers(spans, key); covers(merged, key) != want || want && !covers(wide, key) {
				t.Fatalf("key %d: merged %v, widened %v", key, merged, wide)
			}
		}
	})
}

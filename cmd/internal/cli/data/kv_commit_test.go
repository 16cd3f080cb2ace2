package data

import (
	"fmt"
	"strings"
	"testing"
)

func TestCommitStopsAtTheFirstMutationTooMany(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }
	for document, want := range map[string]string{
		`{"mutations":` + list("{}", 1_000_000) + "}":                        "line 1: mutation 100001 is too many",
		`{"appends":` + list(`{"records":`+list("0", 50_000)+"}", 20) + "}":  "append 3 is too many",
		`{"mutations":` + list(`{"key":"\\\",[","value":""}`, 100_000) + "}": "",
	} {
		if err := checkCommitSize([]byte(document)); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.40s: %v", document, err)
		}
	}
}

func FuzzCommit(f *testing.F) {
	f.Add([]byte(`{"conditions":[{"key":"a","version":"1"}],"mutations":[{"key":"a","add":2}],"appends":[{"stream":"s"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		tx, err := parseCommit(b)
		if err == nil && len(tx.Conditions)+len(tx.Mutations)+len(tx.Numbers)+len(tx.Appends) == 0 {
			t.Error("an empty transaction")
		}
		if err != nil && strings.HasPrefix(err.Error(), "line 0") {
			t.Error(err)
		}
	})
}

func TestHugeTTLDoesNotWrapAround(t *testing.T) {
	for _, ms := range []int64{1<<58 + 1, -1<<58 + 1} {
		tx, err := parseCommit(fmt.Appendf(nil, `{"mutations":[{"key":"k","value":"v","ttl_ms":%d}]}`, ms))
		if err == nil {
			t.Errorf("ttl_ms %d became %v", ms, tx.Mutations[0].TTL)
		}
	}
}

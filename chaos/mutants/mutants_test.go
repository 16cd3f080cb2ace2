package mutants

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestApply fails if a change of the product has removed the place of a mutant.
func TestApply(t *testing.T) {
	if _, err := apply("../..", All()); err != nil {
		t.Errorf("mend these edits, so that each mutant breaks the same rule as before:\n%v", err)
	}
}

func TestAll(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range All() {
		if slices.Contains([]string{m.Name, m.Does, m.Breaks}, "") || len(m.Killers)*len(m.Edits) == 0 {
			t.Errorf("mutant %q is not complete", m.Name)
		}
		if seen[m.Name] {
			t.Errorf("mutant %q is there twice", m.Name)
		}
		seen[m.Name] = true
	}
}

const source = `package x

import "fmt"

type T struct{}

func (t *T) a(n int) {
	if n > 1 {
		fmt.Println(n)
	}
}

func b(n int) int { return n + n }
`

func TestErrors(t *testing.T) {
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "x/y"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "x/y/z.go"), []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		edits []Edit
		want  string // part of the error, or of the edited file
	}{
		{[]Edit{{"x/y.T.a", "n > 1", "n > 1 && !MUTANT"}}, `if n > 1 && !fault.On("m") {`},
		{[]Edit{{"x/y.b", "return", "if MUTANT {}; return"}}, `package x; import "github.com`},
		{[]Edit{{"x/y.T.a", "n > 1", "n > 2"}}, "has no MUTANT"},
		{[]Edit{{"x/y.T.a", "n > 2", "MUTANT"}}, `mutant m: x/y.T.a: the text "n > 2" must occur once in the function, not 0 times`},
		{[]Edit{{"x/y.b", "n +", "MUTANT"}, {"x/y.b", " n", "MUTANT"}}, "not 2 times"},
		{[]Edit{{"x/y.T.b", "n", "MUTANT"}}, "mutant m: x/y.T.b: x/y has no function T.b"},
		{[]Edit{{"x/y.T.a", "n > 1", "MUTANT"}, {"x/y.T.a", "1 {", "MUTANT"}}, "x/y/z.go overlap"},
	} {
		files, err := apply(root, []Mutant{{Name: "m", Edits: c.edits}})
		got := files["x/y/z.go"]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q: got %s, want %s", c.edits, got, c.want)
		}
	}
}

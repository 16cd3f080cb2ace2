package tidy

import (
	"os"
	"path/filepath"
	"testing"
)

func root(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "go.mod")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestTree applies all checks to the repository. Each check reports all its offences.
func TestTree(t *testing.T) {
	tree, err := Load(root(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.sources) < 50 {
		t.Fatalf("found %d Go files only: is this the root?", len(tree.sources))
	}
	for _, o := range tree.parseErrors {
		t.Error(o)
	}
	for _, c := range []struct {
		name  string
		check func(*Tree) []Offence
	}{
		{"layers", Layers}, {"cores", SameCores}, {"sdk", SmallSDK}, {"calls", Calls}, {"state", State}, {"tests", Tests},
		{"documents", Documents}, {"manual", Manual},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, o := range c.check(tree) {
				t.Error(o)
			}
		})
	}
}

//go:build linux

package isolation_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// keptRows are the rows of a report that have passed so far. The report takes two hours and needs every row, so a run that
// was interrupted, or has met a stalled machine, continues with those that it lacks.
type keptRows struct {
	file   string // empty: nothing is kept
	Commit string
	Lines  map[string][]string // by the row's name
}

// readKeptRows returns what an unfinished report of the same commit has left in the file.
func readKeptRows(t *testing.T, file, commit string) *keptRows {
	k := &keptRows{file: file}
	if text, err := os.ReadFile(file); !errors.Is(err, fs.ErrNotExist) {
		must(t, err)
		must(t, json.Unmarshal(text, k))
	}
	if k.Commit != commit || commit == "" {
		k.Commit, k.Lines = commit, map[string][]string{}
	}
	return k
}

func (k *keptRows) add(t *testing.T, name string, line []string) {
	if k.file == "" {
		return
	}
	k.Lines[name] = line
	text, err := json.Marshal(k)
	must(t, err)
	must(t, os.WriteFile(k.file, text, 0o644))
}

func TestRowsAreKeptForTheirCommit(t *testing.T) {
	file, line := filepath.Join(t.TempDir(), "rows"), []string{"scans", "3.8"}
	for _, c := range []struct {
		wrote, reads string
		want         []string
	}{{"a", "a", line}, {"a", "b", nil}, {"", "", nil}} {
		readKeptRows(t, file, c.wrote).add(t, "scans", line)
		if got := readKeptRows(t, file, c.reads).Lines["scans"]; !slices.Equal(got, c.want) {
			t.Errorf("commit %q reads %q of commit %q, want %q", c.reads, got, c.wrote, c.want)
		}
	}
}

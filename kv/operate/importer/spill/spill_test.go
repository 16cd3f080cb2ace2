package spill

import (
	"bytes"
	crand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// fill adds more entries than a Spool keeps in memory. Some are longer than a block.
func fill(g *Grouper) (want map[string][]string, err error) {
	want, r := map[string][]string{}, rand.New(rand.NewPCG(1, 2))
	for i := 0; i < 3000 && err == nil; i++ {
		name, entry := strings.Repeat("secret", r.IntN(40)), fmt.Sprint("secret", i)
		noise := make([]byte, r.IntN(3)*r.IntN(3)*r.IntN(4000))
		_, _ = crand.Read(noise)
		entry += string(noise)
		if i%500 == 0 {
			entry += strings.Repeat("x", 3*blockBytes)
		}
		want[name], err = append(want[name], entry), g.Add([]byte(name), []byte(entry))
	}
	return want, errors.Join(err, g.Flush())
}

func groupsOf(g *Grouper) (got map[string][]string, names []string, err error) {
	got = map[string][]string{}
	err = g.Each(func(name string, entries Entries) error {
		names = append(names, name)
		for entry, err := range entries {
			if err != nil {
				return err
			}
			got[name] = append(got[name], string(entry))
		}
		return nil
	})
	return got, names, err
}

func TestGroupsKeepTheirOrderAndNoTextIsStored(t *testing.T) {
	for _, g := range []*Grouper{{}, {runBytesMax: 200_000}, {runBytesMax: 200_000, runsMax: 3}} {
		want, err := fill(g)
		got, names, eachErr := groupsOf(g)
		if err != nil || eachErr != nil || !reflect.DeepEqual(got, want) || !slices.Equal(names, slices.Sorted(maps.Keys(want))) {
			t.Errorf("runs of %d bytes: the groups differ; %v, %v", g.runBytesMax, err, eachErr)
		}
		if g.runsMax != 0 && len(g.runs) > g.runsMax {
			t.Errorf("%d runs were merged at once", len(g.runs))
		}
		stored, err := io.ReadAll(io.NewSectionReader(g.spool.file, 0, g.spool.written))
		if err != nil || len(stored) == 0 || bytes.Contains(stored, []byte("secret")) {
			t.Errorf("the temporary file has %d bytes, or the text; %v", len(stored), err)
		}
		var skipped []string
		err = g.Each(func(name string, _ Entries) error {
			skipped = append(skipped, name)
			return g.Add([]byte("later"), []byte(name+"."))
		})
		if got, _, _ := groupsOf(g); err != nil || !slices.Equal(skipped, names) || len(got["later"]) != len(names) {
			t.Errorf("%d of %d groups were skipped, and %d entries added; %v", len(skipped), len(names), len(got["later"]), err)
		}
		g.Close()
	}
}

func TestDamagedFileIsAnError(t *testing.T) {
	for name, damage := range map[string]func(*Spool) error{
		"cut":     func(s *Spool) error { return s.file.Truncate(s.written / 2) },
		"changed": func(s *Spool) error { _, err := s.file.WriteAt([]byte("damage"), s.written/2); return err },
	} {
		var g Grouper
		if _, err := fill(&g); err != nil || damage(&g.spool) != nil {
			t.Fatal(err)
		}
		if _, _, err := groupsOf(&g); !errors.Is(err, ErrFile) {
			t.Errorf("%s: %v", name, err)
		}
		g.Close()
	}
}

func TestOnlyALargeGrouperNeedsAFile(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	var g Grouper
	defer g.Close()
	if err := errors.Join(g.Add(nil, []byte("a")), g.Flush()); err != nil {
		t.Error(err)
	}
	if _, err := fill(&g); !errors.Is(err, ErrFile) {
		t.Error(err)
	}
}

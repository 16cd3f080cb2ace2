package settings_test

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/settings"
)

func TestTableIsSortedAndDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	table := settings.Table()
	if !slices.IsSortedFunc(table, func(a, b settings.Setting) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("the table is not sorted by name")
	}
	for _, s := range table {
		if row := "| `" + s.Name + "` | " + s.Default() + " |"; !strings.Contains(string(page), row) {
			t.Errorf("docs/reference/settings.md lacks a row that begins with %s", row)
		}
	}
}

func TestValuesForTheCluster(t *testing.T) {
	for _, c := range []struct{ name, text, want, wantErr string }{
		{"split-bytes", "1073741824", "1GiB", ""},
		{"split-bytes", "1.5 GiB", "1536MiB", ""},
		{"split-bytes", "1KiB", "", "at least 64KiB"},
		{"lost-after", "300s", "5m", ""},
		{"lost-after", "-5m", "", "at least 1s"},
		{"history", "48h", "2d", ""},
		{"tick-interval", "100s", "", "at most 2s"},
		{"requests-max", "", "", "requests-max"},
		{"requests-max", strings.Repeat("0", 200) + "8", "", "more than 100 bytes"},
		{"metrics-tenants", "globex, acme,acme", "acme,globex", ""},
		{"metrics-tenants", "none", "none", ""},
		{"metrics-tenants", "none,", "none,", ""},
		{"metrics-tenants", "", "", "want none"},
		{"metrics-tenants", "acme;globex", "", "cannot be the name"},
		{"cache-bytes", "1GiB", "", "vipkv start --set"},
	} {
		s, err := settings.Find(c.name)
		if err != nil {
			t.Fatal(err)
		}
		got, err := s.ForCluster(c.text)
		if got != c.want || (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s=%s: %q, %v", c.name, c.text, got, err)
		}
	}
}

func TestPinWinsEvenIfItIsTheDefault(t *testing.T) {
	own := settings.Defaults()
	own.History = time.Hour
	pins := own.Pins([]string{"lost-after"})
	if want := map[string]string{"lost-after": "1m", "history": "1h"}; !maps.Equal(pins, want) {
		t.Fatalf("the pins are %v", pins)
	}
	got, err := settings.Resolve(map[string]string{"lost-after": "5m", "requests-max": "8", "of-a-newer-binary": "x"}, pins)
	own.RequestsMax = 8
	if err != nil || got != own {
		t.Errorf("got %+v, %v", got, err)
	}
}

// A value that was accepted is stored as text, and must mean the same to every node that reads it.
func FuzzStoredValueIsReadBack(f *testing.F) {
	for i, text := range []string{"1GiB", "7d", "1.5s", "0x10", "9223372036854775807", "2562047h"} {
		f.Add(uint8(i), text)
	}
	f.Fuzz(func(t *testing.T, row uint8, text string) {
		s := settings.Table()[int(row)%len(settings.Table())]
		stored, err := s.ForCluster(text)
		if err != nil {
			return
		}
		want := settings.Defaults()
		if err := want.Set(s.Name, text); err != nil {
			t.Fatal(err)
		}
		if got, _ := settings.Resolve(map[string]string{s.Name: stored}); got != want {
			t.Errorf("%s=%q is stored as %q, which gives %+v", s.Name, text, stored, got)
		}
	})
}

func TestWorkersAreAPowerOfTwoUpToEight(t *testing.T) {
	for text, want := range map[string]int{"1": 1, "8": 8, "0": 0, "3": 0, "16": 0, "many": 0} {
		v := settings.Defaults()
		if err := v.Set("workers", text); v.Workers != want || (err == nil) != (want > 0) {
			t.Errorf("workers=%s gives %d: %v", text, v.Workers, err)
		}
	}
}

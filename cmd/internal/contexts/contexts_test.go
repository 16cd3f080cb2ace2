package contexts

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
)

func add(name string) func(*Set) error {
	return func(s *Set) error {
		s.Contexts[name] = Context{Endpoints: []string{"node1.example.net:7400"}}
		return nil
	}
}

func sample(t testing.TB) []byte {
	content, err := os.ReadFile("testdata/format1.json")
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestSampleIsReadWhole(t *testing.T) {
	s, err := parse(sample(t))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := json.MarshalIndent(s, "", "  "); err != nil || !bytes.Equal(append(got, '\n'), sample(t)) {
		t.Errorf("%v: %s", err, got)
	}
}

func TestPath(t *testing.T) {
	env := map[string]string{}
	for _, c := range [][3]string{
		{"HOME", "", ""},
		{"HOME", "/h", "/h/.config/vipkv/contexts.json"},
		{"XDG_CONFIG_HOME", "relative", "/h/.config/vipkv/contexts.json"},
		{"XDG_CONFIG_HOME", "/x", "/x/vipkv/contexts.json"},
		{"VIPKV_CONTEXT_FILE", "f", "f"},
	} {
		env[c[0]] = c[1]
		if got := Path(func(name string) string { return env[name] }); got != c[2] {
			t.Errorf("%v: got %q, want %q", env, got, c[2])
		}
	}
}

func TestConcurrentUpdatesThroughALinkAreAllKept(t *testing.T) {
	file, link := filepath.Join(t.TempDir(), "new", "contexts.json"), filepath.Join(t.TempDir(), "link")
	if err := Update(file, add("first")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			if err := Update([]string{file, link}[i%2], add(fmt.Sprint("c", i))); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if s, err := Load(file); err != nil || len(s.Contexts) != 9 {
		t.Errorf("%+v, %v", s, err)
	}
	for path, want := range map[string]os.FileMode{file: 0o600, filepath.Dir(file): 0o700} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
}

func TestUpdateLeavesABadFileAlone(t *testing.T) {
	for content, says := range map[string]string{
		"{\n\"format\": 1,\n":                          "line 3",
		`{"format": 2, "clusters": []}`:                "use a newer vipkv",
		`{"demo": "a file of something else"}`:         "is it the right file?",
		`{"format": 1, "contexts": []}`:                "line 1: unexpected array",
		`{"format": 1, "selcted": "a"}`:                `unknown field "selcted"`,
		`{"format": 1, "selected": "a"}`:               "does not exist",
		`{"format": 1, "contexts": {"a": null}}`:       "context a: a context needs",
		`{"format": 1}` + strings.Repeat(" ", 100_000): "longer than",
	} {
		file := filepath.Join(t.TempDir(), "contexts.json")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Update(file, add("b")); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != content {
			t.Errorf("%q: the file has changed: %v", says, err)
		}
	}
}

func TestUpdateWritesNothingThatLoadRefuses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "contexts.json")
	err := Update(file, func(s *Set) error {
		s.Contexts["a"] = Context{Endpoints: []string{strings.Repeat("h", fileBytesMax) + ":1"}}
		return nil
	})
	if s, loadErr := Load(file); err == nil || loadErr != nil || len(s.Contexts) != 0 {
		t.Errorf("%v, %v", err, loadErr)
	}
}

func TestAddDemoReplacesOnlyStaleContexts(t *testing.T) {
	s := &Set{Contexts: map[string]Context{}}
	start := func(dir, name, selected string) (stop func() error) {
		t.Helper()
		mark, err := HoldDemo(dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { mark.Close() })
		if got := s.AddDemo("demo", Context{Demo: dir}); got != name || s.Selected != selected || s.Contexts[name].Demo != dir {
			t.Fatalf("got %s in %+v, want %s with %s selected", got, s, name, selected)
		}
		return mark.Close
	}
	a, b, c := t.TempDir(), t.TempDir(), t.TempDir()
	stopA := start(a, "demo", "demo")
	stopB := start(b, "demo-2", "demo")
	stopA()
	stopB()
	start(b, "demo-2", "demo-2")
	start(c, "demo", "demo-2")
	s.Contexts["demo"], s.Selected = Context{}, "demo" // now it is the user's
	start(c, "demo-3", "demo")
	if gone := (Context{Demo: filepath.Join(a, "gone")}); !gone.Stale() {
		t.Error("the context of a deleted demo is not stale")
	}
}

func FuzzParse(f *testing.F) {
	f.Add(sample(f))
	f.Add([]byte(`{"format":1,"contexts":null}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		s, err := parse(content)
		if err != nil {
			return
		}
		written, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := parse(written); err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%+v became %+v: %v", s, again, err)
		}
	})
}

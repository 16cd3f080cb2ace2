package main

import (
	"context"
	"go/build"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withoutStage returns the test files that no stage compiles.
func withoutStage(t *testing.T, root string, all []stage) []string {
	var runs []testRun
	for _, s := range all {
		own, err := s.testRuns(root)
		must(t, err)
		runs = append(runs, own...)
	}
	files, err := outputOf(root, "git", "ls-files", "--cached", "--others", "--exclude-standard", "*_test.go")
	must(t, err)
	return slices.DeleteFunc(strings.Fields(files), func(file string) bool {
		return slices.ContainsFunc(runs, func(r testRun) bool {
			if !r.covers(path.Dir(file)) {
				return false
			}
			c := build.Default
			c.GOOS, c.BuildTags = "linux", r.tags
			match, err := c.MatchFile(filepath.Split(filepath.Join(root, file)))
			return match || os.IsNotExist(err)
		})
	})
}

func TestEachTestHasAStage(t *testing.T) {
	for _, file := range withoutStage(t, "../../..", stages()) {
		t.Errorf("no stage runs %s: give its package and tags to a target in cmd/internal/gate/stages.go", file)
	}
}

// project is a repository whose stage b fails while $GO_BROKEN is set.
type project struct {
	t         *testing.T
	dir, logs string
}

func newProject(t *testing.T) project {
	p := project{t, t.TempDir(), t.TempDir()}
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("ONLY", "must not reach a stage")
	p.commit("Makefile", ".PHONY: a b\na:\n\t: go test ./a/...\nb:\n\ttest -z \"$$GO_BROKEN$$ONLY\" && : go test -tags x ./b\n")
	return p
}

func (p project) commit(file, text string) {
	must(p.t, os.MkdirAll(filepath.Join(p.dir, path.Dir(file)), 0o755))
	must(p.t, os.WriteFile(filepath.Join(p.dir, file), []byte(text), 0o644))
	p.t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	_, err := outputOf(p.dir, "sh", "-c", "git init -q && git add . && git -c user.name=t -c user.email=t@example.com commit -qm change")
	must(p.t, err)
}

// expect records the stages b and a, and checks which of them ran, and the table.
func (p project) expect(ctx context.Context, needs, ran, table string) {
	p.t.Helper()
	var out strings.Builder
	err := (&runner{dir: p.dir, logs: p.logs, out: &out}).record(ctx,
		[]stage{{tier: ci, command: "b", needs: needs}, {tier: release, command: "a", reads: documents, beside: true}})
	got := strings.ReplaceAll(strings.Join(regexp.MustCompile(`=== make .`).FindAllString(out.String(), -1), ""), "=== make ", "")
	if got != ran || !strings.Contains(out.String(), table) || (err == nil) != (table == "2 passed") {
		p.t.Fatalf("want a run of %q and %q, got %v:\n%s", ran, table, err, &out)
	}
}

func TestAResultLastsUntilItsCodeChanges(t *testing.T) {
	p := newProject(t)
	p.expect(t.Context(), "", "ba", "2 passed")
	p.expect(t.Context(), "", "", "2 passed")
	for file, ran := range map[string]string{"c/c.go": "ba", "b/b_test.go": "b", "a/z/testdata/x": "a", "README.md": "a", "c/c_test.go": ""} {
		p.commit(file, "new")
		p.expect(t.Context(), "", ran, "2 passed")
	}
	must(t, os.Remove(filepath.Join(p.dir, "c/c.go")))
	p.expect(t.Context(), "", "", "") // refused
}

func TestAStageThatPassesOnlyWhenRepeatedIsFlaky(t *testing.T) {
	p := newProject(t)
	t.Setenv("GO_BROKEN", "yes")
	p.expect(t.Context(), "", "ba", "1 passed, 1 failed")
	t.Setenv("GO_BROKEN", "")
	p.expect(t.Context(), "", "b", "1 flaky")
	p.expect(t.Context(), "", "", "1 flaky")
}

func TestInterruptionsAndMissingProgramsLeaveNoRecord(t *testing.T) {
	p := newProject(t)
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	p.expect(interrupted, "", "", "2 not run")
	p.expect(t.Context(), "no-such", "a", "install no-such (Debian: no-such)")
	p.expect(t.Context(), "", "b", "2 passed")
}

func TestATestWithoutAStageIsFound(t *testing.T) {
	p := newProject(t)
	for _, dir := range []string{"a", "b", "c"} {
		p.commit(dir+"/plain_test.go", "package p\n")
		p.commit(dir+"/tagged_test.go", "//go:build x\n\npackage p\n")
	}
	got := withoutStage(t, p.dir, []stage{{command: "a"}, {command: "b"}})
	if want := []string{"a/tagged_test.go", "c/plain_test.go", "c/tagged_test.go"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

const events = `plain
{"Action":"output","Package":"slow","Test":"A","Output":"fine, with seed 7\n"}
{"Action":"pass","Package":"slow","Test":"A"}
{"Action":"output","Package":"slow","Test":"B","Output":"panic\n"}
{"Action":"skip","Package":"idle","Test":"A"}
{"Action":"output","Package":"idle","Output":"ok idle\n"}
{"Action":"pass","Package":"idle"}
{"Action":"fail","Package":"slow"}
`

func TestOutputHasPackagesAsTheyEnd(t *testing.T) {
	var printed strings.Builder
	o := &output{to: &printed}
	for chunk := range slices.Chunk([]byte(events), 7) {
		_, _ = o.Write(chunk)
	}
	if printed.String() != "plain\nok idle\npanic\n" || !slices.Equal(o.seeds, []string{"7"}) {
		t.Errorf("printed %q, with the seeds %v", &printed, o.seeds)
	}
	if err := o.close(); err == nil || !strings.Contains(err.Error(), "skipped in idle") {
		t.Errorf("a package has passed by skipping: %v", err)
	}
}

func FuzzOutput(f *testing.F) {
	f.Add([]byte(events))
	f.Fuzz(func(t *testing.T, text []byte) {
		o := &output{to: io.Discard}
		n, err := o.Write(text)
		if _ = o.close(); n != len(text) || err != nil || len(o.events) > 0 {
			t.Errorf("took %d of %d bytes, and kept %v: %v", n, len(text), o.events, err)
		}
	})
}

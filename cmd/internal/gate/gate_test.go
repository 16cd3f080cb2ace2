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

// withoutStage returns the test files that no stage compiles, by a call of go test in its rule or in a script that this names,
// directly or through another script.
func withoutStage(t *testing.T, root string, all []stage) []string {
	args := []string{"--dry-run"}
	for _, s := range all {
		args = append(args, s.name())
	}
	commands, err := outputOf(root, "make", args...)
	must(t, err)
	script := regexp.MustCompile(`tools/[\w/-]+\.sh`)
	scripts, err := outputOf(root, "cat", script.FindAllString(commands, -1)...)
	must(t, err)
	scripts, err = outputOf(root, "cat", script.FindAllString(commands+scripts, -1)...)
	must(t, err)
	listed, err := outputOf(root, "git", "ls-files", "--cached", "--others", "--exclude-standard", "*_test.go")
	must(t, err)
	files, calls := strings.Fields(listed), regexp.MustCompile(`(?m)^[^#\n]*go test (?:-C (\S+))?.*`)
	for _, call := range calls.FindAllStringSubmatch(strings.ReplaceAll(commands+scripts, "\\\n", " "), -1) {
		c := build.Default
		c.GOOS = "linux"
		for _, m := range regexp.MustCompile(`-tags[ =]([\w,]+)|-(race)\b`).FindAllStringSubmatch(call[0], -1) {
			c.BuildTags = append(c.BuildTags, strings.Split(m[1]+m[2], ",")...)
		}
		for _, m := range regexp.MustCompile(`\s\./([^\s;]+)`).FindAllStringSubmatch(call[0], -1) {
			dir, below := strings.CutSuffix(path.Join(call[1], m[1]), "...")
			files = slices.DeleteFunc(files, func(file string) bool {
				if path.Dir(file) != dir && !(below && strings.HasPrefix(file, dir)) {
					return false
				}
				match, err := c.MatchFile(filepath.Split(filepath.Join(root, file)))
				return match || os.IsNotExist(err)
			})
		}
	}
	return files
}

func TestEachTestHasAStage(t *testing.T) {
	for _, file := range withoutStage(t, "../../..", stages()) {
		t.Errorf("no stage runs %s: give its package and tags to a target in cmd/internal/gate/stages.go", file)
	}
}

// project is the repository of a candidate whose stages b and lifecycle fail while $GO_BROKEN is set.
type project struct {
	t   *testing.T
	dir string
}

func newProject(t *testing.T) project {
	p := project{t, t.TempDir()}
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("ONLY", "must not reach a stage")
	p.commit("Makefile", ".PHONY: a b\na sim-timed:\n\t: go test ./a/...\nb lifecycle:\n\ttest -z \"$$GO_BROKEN$$ONLY\" && : go test -tags x ./b\n")
	p.commit(tableFile, "# Stages\n")
	p.commit(versionFile, "1.0.0")
	return p
}

func (p project) commit(file, text string) {
	must(p.t, os.MkdirAll(filepath.Join(p.dir, path.Dir(file)), 0o755))
	must(p.t, os.WriteFile(filepath.Join(p.dir, file), []byte(text), 0o644))
	p.t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	_, err := outputOf(p.dir, "sh", "-c", "git init -q && git add . && git -c user.name=t -c user.email=t@example.com commit -qm change")
	must(p.t, err)
}

// expect runs the stages b and a in a tier, and checks the initials of those that ran, and the report.
func (p project) expect(ctx context.Context, tier, needs, ran, report string) {
	p.t.Helper()
	var out strings.Builder
	r := &runner{dir: p.dir, logs: p.t.TempDir(), out: &out}
	all := []stage{{tier: tier, command: "b", needs: needs, minutes: 9}, {tier: tier, command: "a", subject: "core"}}
	err := r.recording(func() error {
		if tier == explore {
			return r.explore(ctx, append(all, stage{tier: tier, command: "too-long", minutes: 16}), "30m")
		}
		return r.runAll(ctx, all)
	})
	got := strings.ReplaceAll(strings.Join(regexp.MustCompile(`=== make .`).FindAllString(out.String(), -1), ""), "=== make ", "")
	if got != ran || !strings.Contains(out.String(), report) || (err == nil) != strings.Contains(report, "0 failed") {
		p.t.Fatalf("want a run of %q and %q, got %v:\n%s", ran, report, err, &out)
	}
}

func TestAFixRepeatsOnlyTheStagesThatItConcerns(t *testing.T) {
	p := newProject(t)
	for i, c := range [][3]string{{"x", release, "ba"}, {"x", release, ""}, {"core/x", release, "a"}, {"x", ci, "ba"},
		{versionFile, release, "ba"}, {"x", release, "ba"}, {"x", explore, "bals"}, {"core/x", explore, "abls"}} {
		p.commit(c[0], strings.Repeat("-dev", i))
		p.expect(t.Context(), c[1], "", c[2], "0 failed")
	}
	must(t, os.Remove(filepath.Join(p.dir, "x")))
	p.expect(t.Context(), release, "", "", "") // refused
}

func TestAReleaseNeedsANewResultOfEachStage(t *testing.T) {
	p, all := newProject(t), []stage{{tier: release, command: "a"}, {tier: explore, command: "b"}}
	run := func(f func(*runner) error) (string, error) {
		var out strings.Builder
		r := &runner{dir: p.dir, logs: t.TempDir(), out: &out}
		err := r.recording(func() error { return f(r) })
		return out.String(), err
	}
	expect := func(report string) {
		t.Helper()
		out, err := run(func(r *runner) error { return r.release(t.Context(), all) })
		if !strings.Contains(out, report) || (err == nil) != strings.HasPrefix(report, "2 passed") || strings.Contains(out, "=== make b") {
			t.Fatalf("want %q, got %v:\n%s", report, err, out)
		}
	}
	record := func() { _, _ = run(func(r *runner) error { return r.runAll(t.Context(), all[1:]) }) }
	expect("no result since the last release")
	record()
	expect("2 passed")
	p.commit(versionFile, "1.1.0-dev")
	expect("no result since the last release")
	t.Setenv("GO_BROKEN", "yes")
	record()
	expect("1 passed, 1 failed")
	t.Setenv("GO_BROKEN", "")
	p.commit("x", "a fix")
	record()
	p.commit(versionFile, "1.1.0")
	expect("2 passed")
}

func TestAFailedStageIsRepeatedOnce(t *testing.T) {
	p := newProject(t)
	t.Setenv("GO_BROKEN", "yes")
	p.expect(t.Context(), explore, "", "bals", "replay: make b SEED=")
	p.expect(t.Context(), release, "", "b", "1 passed, 1 failed") // no repetition: it has other seeds
	p.expect(t.Context(), release, "", "b", "failed twice")
	p.expect(t.Context(), release, "", "", "failed twice")
	p.commit("x", "a fix")
	p.expect(t.Context(), release, "", "b", "1 passed, 1 failed")
	t.Setenv("GO_BROKEN", "")
	p.expect(t.Context(), release, "", "b", "0 failed, 1 flaky")
	p.expect(t.Context(), release, "", "", "0 failed, 1 flaky")
}

func TestInterruptionsAndMissingProgramsLeaveNoRecord(t *testing.T) {
	p := newProject(t)
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	p.expect(interrupted, ci, "", "", "2 not run")
	p.expect(t.Context(), ci, "no-such", "a", "install no-such (Debian: no-such)")
	p.expect(t.Context(), ci, "", "b", "2 passed, 0 failed")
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
{"Action":"output","Package":"slow","Test":"A","Output":"fine\n"}
{"Action":"pass","Package":"slow","Test":"A"}
{"Action":"output","Package":"slow","Test":"B","Output":"panic; replay: x\n"}
{"Action":"skip","Package":"idle","Test":"A"}
{"Action":"output","Package":"idle","Output":"ok idle\n"}
{"Action":"pass","Package":"idle"}
{"Action":"fail","Package":"slow"}
`

func TestOutputHasPackagesAsTheyEnd(t *testing.T) {
	var printed strings.Builder
	o := &output{to: &printed, events: map[string][]event{}}
	for chunk := range slices.Chunk([]byte(events), 7) {
		_, _ = o.Write(chunk)
	}
	if printed.String() != "plain\nok idle\npanic; replay: x\n" || !slices.Equal(o.replays, []string{"x"}) {
		t.Errorf("printed %q, with the replays %v", &printed, o.replays)
	}
	if err := o.close(); err == nil || !strings.Contains(err.Error(), "skipped in idle") {
		t.Errorf("a package has passed by skipping: %v", err)
	}
}

func TestErrorIsRepeatedAfterLongLogs(t *testing.T) {
	const failure, end = "    a_test.go:7: wrong\n", "--- FAIL: A\n"
	for logLines, want := range map[int]int{1: 1, screenLines: 2} {
		var printed strings.Builder
		o := &output{to: &printed, events: map[string][]event{}}
		for _, line := range slices.Concat([]string{failure}, slices.Repeat([]string{"        a log\n"}, logLines), []string{end}) {
			o.events["p"] = append(o.events["p"], event{Action: "output", Package: "p", Test: "A", Output: line})
		}
		if o.endPackage("p", false); strings.Count(printed.String(), failure) != want || !strings.HasSuffix(printed.String(), end) {
			t.Errorf("with %d lines of logs, it printed %q", logLines, &printed)
		}
	}
}

func FuzzOutput(f *testing.F) {
	f.Add([]byte(events))
	f.Fuzz(func(t *testing.T, text []byte) {
		o := &output{to: io.Discard, events: map[string][]event{}}
		n, err := o.Write(text)
		if _ = o.close(); n != len(text) || err != nil || len(o.events) > 0 {
			t.Errorf("took %d of %d bytes, and kept %v: %v", n, len(text), o.events, err)
		}
	})
}

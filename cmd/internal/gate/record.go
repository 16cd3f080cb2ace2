package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
)

const tableFile, versionFile = "docs/internals/stages.md", "cmd/vipkv/VERSION"

// table is the committed page of results. It ends with a row for each stage that has run, the most recent last.
type table struct {
	file, head string     // head is the commit under test
	candidate  bool       // its version does not end in -dev
	mu         sync.Mutex // guards text and the file
	text       string
}

// row matches a stage's row, with its commit and its verdict.
func (s stage) row() *regexp.Regexp {
	return regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(s.command) + ` \| \w+ \| (\w+) \| ([a-z ]+) \|.*\n`)
}

func (t *table) load(s stage) (commit, verdict string, position int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := s.row().FindStringSubmatch(t.text); m != nil {
		return m[1], m[2], strings.Index(t.text, m[0])
	}
	return "", "", 0
}

// save replaces a stage's row if its run has ended. It returns res, or a failure if it cannot write.
func (t *table) save(s stage, res result, ended bool) result {
	if !ended {
		return res
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = s.row().ReplaceAllString(t.text, "") + fmt.Sprintf("| %s | %s | %.8s | %s | %v |\n", s.command, s.tier, t.head, res.verdict, res.time)
	if err := os.WriteFile(t.file, []byte(t.text), 0o644); err != nil {
		res.verdict, res.detail = "failed", err.Error()
	}
	return res
}

// recording moves r into a clone of HEAD, gives it the working tree's table, and calls run.
func (r *runner) recording(run func() error) error {
	if changed, err := outputOf(r.dir, "git", "status", "--porcelain", ":!"+tableFile); err != nil || changed != "" {
		return errors.Join(err, fmt.Errorf("results are recorded for a commit, so commit all changes first:\n%s", changed))
	}
	file := filepath.Join(r.dir, tableFile)
	text, textErr := os.ReadFile(file)
	version, versionErr := os.ReadFile(filepath.Join(r.dir, versionFile))
	clone, dirErr := os.MkdirTemp("", "vipkv-gate-")
	head, err := outputOf(r.dir, "sh", "-c", `git clone --quiet . "$0" && git -C "$0" rev-parse HEAD`, clone)
	if err = errors.Join(textErr, versionErr, dirErr, err); err != nil {
		return err
	}
	r.dir, r.table = clone, &table{file: file, head: head, candidate: !strings.Contains(string(version), "-dev"), text: string(text)}
	if err := run(); err != nil {
		return fmt.Errorf("%w; what the tests have written is kept in %s", err, clone)
	}
	return os.RemoveAll(clone)
}

// unchanged reports whether the paths are as they were in a commit. It is false for an unknown commit.
func (r *runner) unchanged(commit, paths string) bool {
	args := []string{"-C", r.dir, "diff", "--quiet", commit, "HEAD", "--", ":!" + tableFile}
	return exec.Command("git", append(args, strings.Fields(paths)...)...).Run() == nil
}

// settle returns a stage's recorded result if that still holds, and otherwise runs it. A release would never end if each
// fix voided all results. So a candidate keeps the successes of the release's stages until their subjects change.
func (r *runner) settle(ctx context.Context, s stage) result {
	if r.table == nil {
		res, _ := r.run(ctx, s, "")
		return res
	}
	commit, verdict, _ := r.table.load(s)
	same := r.unchanged(commit, ".")
	kept := r.table.candidate && s.tier == release && !strings.HasPrefix(verdict, "failed") && r.unchanged(commit, versionFile+" "+s.subject)
	if kept || same && verdict != "failed" {
		return result{command: s.command, verdict: verdict, detail: "recorded for " + commit}
	}
	res, ended := r.run(ctx, s, "")
	if ended && same {
		res.verdict = map[string]string{"passed": "flaky", "failed": "failed twice"}[res.verdict]
	}
	return r.table.save(s, res, ended)
}

func outputOf(dir, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr, cmd.Env = dir, os.Stderr, environment()
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return string(out), nil
}

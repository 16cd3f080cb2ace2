package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// notProduct matches the files that are no part of the product's code.
var notProduct = regexp.MustCompile(`_test\.go$|/testdata/|\.md$|^docs/.*\.(png|svg)$|^\.|^cmd/internal/(gate|tidy)/|` + sdkTests)

// record is runAll in a clone of HEAD. It keeps each result under the hash of what that stage depends on.
func (r *runner) record(ctx context.Context, all []stage) error {
	if changed, err := outputOf(r.dir, "git", "status", "--porcelain"); err != nil || changed != "" {
		return errors.Join(err, fmt.Errorf("results are recorded for a commit, so commit all changes first:\n%s", changed))
	}
	clone, err := os.MkdirTemp("", "vipkv-gate-")
	if err != nil {
		return err
	}
	if _, err := outputOf(r.dir, "git", "clone", "--quiet", ".", clone); err != nil {
		return err
	}
	tree, err := outputOf(clone, "git", "ls-tree", "-r", "HEAD")
	if err != nil {
		return err
	}
	inClone := &runner{dir: clone, logs: r.logs, out: r.out, hashes: map[string]string{}}
	for _, s := range all {
		runs, err := s.testRuns(clone)
		if err != nil {
			return err
		}
		inClone.hashes[s.name()] = s.hash(tree, runs)
	}
	if err := inClone.runAll(ctx, all); err != nil {
		return fmt.Errorf("%w; what the tests have written is kept in %s", err, clone)
	}
	return os.RemoveAll(clone)
}

// hash sums up the stage's command, the product's code, and the stage's tests. tree is the output of git ls-tree.
func (s stage) hash(tree string, runs []testRun) string {
	sum, reads := sha256.New(), regexp.MustCompile(s.reads)
	fmt.Fprintln(sum, s.command, runtime.Version())
	for line := range strings.Lines(tree) {
		_, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		dir, _, isTest := strings.Cut(file, "/testdata/")
		if !isTest {
			dir, isTest = path.Dir(file), strings.HasSuffix(file, "_test.go")
		}
		if !notProduct.MatchString(file) || s.reads != "" && reads.MatchString(file) ||
			isTest && slices.ContainsFunc(runs, func(r testRun) bool { return r.covers(dir) }) {
			fmt.Fprint(sum, line)
		}
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

func (r *runner) resultFile(s stage) string {
	return filepath.Join(r.logs, filepath.Base(s.name())+"-"+r.hashes[s.name()]+".json")
}

func (r *runner) load(s stage) (res result, err error) {
	text, err := os.ReadFile(r.resultFile(s))
	if r.hashes == nil || errors.Is(err, fs.ErrNotExist) {
		return result{}, nil
	}
	if err = errors.Join(err, json.Unmarshal(text, &res)); err != nil {
		return result{}, fmt.Errorf("read %s: %w", r.resultFile(s), err)
	}
	return res, nil
}

func (r *runner) save(s stage, res result) error {
	text, err := json.Marshal(res)
	if r.hashes == nil || err != nil {
		return err
	}
	return os.WriteFile(r.resultFile(s), text, 0o644)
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

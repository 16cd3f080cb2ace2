package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	scriptPattern = regexp.MustCompile(`tools/[\w/-]+\.sh`)
	tagsPattern   = regexp.MustCompile(`-tags[ =]([\w,]+)|-(race)\b`)
)

// testRun is one call of go test.
type testRun struct{ tags, patterns []string }

func (r testRun) covers(dir string) bool {
	return slices.ContainsFunc(r.patterns, func(p string) bool {
		prefix, below := strings.CutSuffix(p, "...")
		return p == dir || below && strings.HasPrefix(dir+"/", prefix)
	})
}

// testRuns finds the calls of go test among the commands that make would run for the stage, and in the scripts that they name.
func (s stage) testRuns(root string) (runs []testRun, err error) {
	commands, err := outputOf(root, "make", append([]string{"--dry-run"}, strings.Fields(s.command)...)...)
	if err != nil {
		return nil, err
	}
	for _, script := range scriptPattern.FindAllString(commands, -1) {
		text, err := os.ReadFile(filepath.Join(root, script))
		if err != nil {
			return nil, err
		}
		commands += string(text)
	}
	for line := range strings.Lines(strings.ReplaceAll(commands, "\\\n", " ")) {
		if !strings.Contains(line, "go test ") || strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		run, words, module := testRun{}, strings.Fields(strings.ReplaceAll(line, ";", " ")), ""
		for _, m := range tagsPattern.FindAllStringSubmatch(line, -1) {
			run.tags = append(run.tags, strings.Split(m[1]+m[2], ",")...)
		}
		for i, word := range words {
			if i > 0 && words[i-1] == "-C" {
				module = word
			} else if strings.HasPrefix(word, "./") {
				run.patterns = append(run.patterns, path.Join(module, word))
			}
		}
		runs = append(runs, run)
	}
	return runs, nil
}

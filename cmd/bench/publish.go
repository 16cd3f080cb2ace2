package main

import (
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// The files that -publish rewrites, relative to the repository's root.
const (
	performancePage = "docs/reference/performance.md"
	chartFile       = "docs/reference/chat.svg"
	readmeFile      = "README.md"
)

const (
	commitDigits        = 8
	publishedWindowsMin = 5 // of each cell of the chat workload, except restart
	// disturbedCores is the value of the figure otherCores above which a window says little about the system.
	disturbedCores = 0.2
)

// commitOf returns the commit from which a program was built. It is empty if it is unknown, or if files were changed.
func commitOf(binary string) (commit string) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return ""
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(commitDigits, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			return ""
		}
	}
	return commit
}

// results are the reports of one `make bench`.
type results struct {
	chat                                chatReport
	plain, ranges, scale, conversations report
}

// readResults reads the reports in dir. They must be complete, and of one commit.
func readResults(dir string) (*results, error) {
	r := &results{}
	if err := readJSON(filepath.Join(dir, "chat.json"), &r.chat); err != nil {
		return nil, err
	}
	if r.chat.Commit == "" {
		return nil, errors.New("chat.json names no commit: commit your changes, and run make bench again")
	}
	if err := r.chat.checkPublishable(); err != nil {
		return nil, err
	}
	for name, into := range map[string]*report{
		"plain.json": &r.plain, "ranges.json": &r.ranges, "scale.json": &r.scale, "conversations.json": &r.conversations,
	} {
		if err := readJSON(filepath.Join(dir, name), into); err != nil {
			return nil, err
		}
		switch {
		case into.Commit != r.chat.Commit:
			return nil, fmt.Errorf("%s is of the commit %q, but chat.json of %q: run make bench again", name, into.Commit, r.chat.Commit)
		case len(into.Cells) == 0 || into.failed() > 0:
			return nil, fmt.Errorf("%s has no results, or failed operations: run make bench again", name)
		case into.otherCores() > disturbedCores:
			return nil, errDisturbed(name)
		}
	}
	return r, nil
}

// checkPublishable returns an error unless the report is complete and undisturbed.
func (r *chatReport) checkPublishable() error {
	if err := r.failure(); err != nil {
		return fmt.Errorf("chat.json has failures: run make bench again: %w", err)
	}
	for _, name := range []string{chatSubject, chatPostgresLive, chatPostgresClustered} {
		if r.windows(name, chatHeadline) == nil {
			return fmt.Errorf("chat.json lacks results of %s: run make bench again", name)
		}
	}
	for _, s := range r.Systems {
		for _, c := range chatCells() {
			switch n := len(s.Cells[c.name]); {
			case !c.appliesTo(s.System):
			case n == 0:
				return fmt.Errorf("chat.json lacks results of %s: run make bench again", s.System)
			case n < publishedWindowsMin && c.name != chatRestart:
				return fmt.Errorf("chat.json has %d windows of %s: run make bench with at least %d", n, c.name, publishedWindowsMin)
			}
		}
		if median(s.Cells[chatHeadline], otherCores) > disturbedCores {
			return errDisturbed("chat.json")
		}
	}
	return nil
}

func errDisturbed(file string) error {
	return fmt.Errorf("%s was measured beside other work: run make bench on an idle machine", file)
}

func readJSON(file string, into any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// publish rewrites the figures in the documents below root from the reports in dir. If a report or a marker is missing,
// it writes nothing.
func publish(dir, root string) error {
	r, err := readResults(dir)
	if err != nil {
		return err
	}
	files := map[string][]byte{chartFile: r.chat.chart()}
	for name, blocks := range map[string]map[string]string{
		performancePage: {
			"commit": fmt.Sprintf("All figures up to the section on overload are from one `make bench`, at commit %s.\n", r.chat.Commit),
			"chat":   r.chat.subtitle() + ".\n\n" + r.chat.table(), "plain": r.plain.table("VIPKV", "etcd"),
			"ranges": r.ranges.table("64 ranges", "one range"), "scale": r.scale.table("six nodes", "three nodes"),
			"conversations": r.conversations.table("first", "second"),
		},
		readmeFile: {"chat": r.chat.headline(), "plain": r.plain.headline()},
	} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return err
		}
		if files[name], err = replaceBlocks(text, blocks); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), text, 0o644); err != nil {
			return err
		}
	}
	fmt.Printf("Wrote %s, %s and %s.\n", performancePage, chartFile, readmeFile)
	return nil
}

// replaceBlocks replaces the text between the lines <!-- make bench: NAME --> and <!-- end --> with blocks[NAME].
func replaceBlocks(text []byte, blocks map[string]string) ([]byte, error) {
	for name, block := range blocks {
		begin := "<!-- make bench: " + name + " -->\n"
		old := regexp.MustCompile(`(?s)` + begin + `.*?<!-- end -->`)
		if !old.Match(text) {
			return nil, fmt.Errorf("the line %s or its <!-- end --> is missing", strings.TrimSpace(begin))
		}
		text = old.ReplaceAllLiteral(text, []byte(begin+"\n"+block+"\n<!-- end -->"))
	}
	return text, nil
}

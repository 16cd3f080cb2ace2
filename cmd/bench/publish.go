package main

import (
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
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

// publication is what -publish writes: the blocks of the performance page and of the README by their names, and the chart.
type publication struct {
	page, readme map[string]string
	chart        []byte
}

// addChat adds the report of the chat workload, which must be complete.
func (p *publication) addChat(dir string) error {
	var r chatReport
	if err := readJSON(filepath.Join(dir, "chat.json"), &r); err != nil {
		return err
	}
	if r.Commit == "" {
		return errNoCommit("chat.json")
	}
	if err := r.checkPublishable(); err != nil {
		return err
	}
	p.page["chat"], p.readme["chat"], p.chart = r.subtitle()+".\n\n"+r.table()+"Measured at commit "+r.Commit+".\n", r.headline(), r.chart()
	return nil
}

// addPairs adds the report with the given name. ours and theirs name its two sides.
func (p *publication) addPairs(dir, name, ours, theirs string) error {
	var r report
	file := name + ".json"
	switch err := readJSON(filepath.Join(dir, file), &r); {
	case err != nil:
		return err
	case r.Commit == "":
		return errNoCommit(file)
	case len(r.Cells) == 0 || r.failed() > 0:
		return fmt.Errorf("%s has no results, or failed operations: run make bench again", file)
	case r.otherCores() > disturbedCores:
		return errDisturbed(file)
	}
	if p.page[name] = r.table(ours, theirs) + "\nMeasured on " + r.Date.Format(time.DateOnly) + ".\n"; name == "plain" {
		p.readme[name] = r.headline()
	}
	return nil
}

// readPublication reads the reports that dir has.
func readPublication(dir string) (*publication, error) {
	p := &publication{page: map[string]string{}, readme: map[string]string{}}
	for _, err := range []error{
		p.addChat(dir), p.addPairs(dir, "plain", "VIPKV", "etcd"), p.addPairs(dir, "ranges", "64 ranges", "one range"),
		p.addPairs(dir, "scale", "six nodes", "three nodes"), p.addPairs(dir, "conversations", "first", "second"),
	} {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if len(p.page) == 0 {
		return nil, fmt.Errorf("%s has no report: run make bench", dir)
	}
	return p, nil
}

func errNoCommit(file string) error {
	return fmt.Errorf("%s names no commit: commit your changes, and run make bench again", file)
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
		// The kernel's threads count as other work even when they write for the system, so a cell with writes may have more.
		all := slices.Concat(slices.Collect(maps.Values(s.Cells))...)
		if median(all, otherCores) > disturbedCores || median(s.Cells[chatHeadline], otherCores) > 1.5*disturbedCores {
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

// publish rewrites the figures in the documents below root from the reports in dir. A table without a report stays. If a
// report is doubtful or a marker is missing, it writes nothing.
func publish(dir, root string) error {
	p, err := readPublication(dir)
	if err != nil {
		return err
	}
	files := map[string][]byte{}
	if p.chart != nil {
		files[chartFile] = p.chart
	}
	for name, blocks := range map[string]map[string]string{performancePage: p.page, readmeFile: p.readme} {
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
	fmt.Printf("Published in %s: %s.\n", performancePage, strings.Join(slices.Sorted(maps.Keys(p.page)), ", "))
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

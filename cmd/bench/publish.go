package main

import (
	"cmp"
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

	"github.com/vipkv/vipkv/chaos/measure"
)

// The files that -publish rewrites, relative to the repository's root.
const (
	performancePage = "docs/reference/performance.md"
	readmeFile      = "README.md"
)

func publishedPages() []string {
	return []string{performancePage, "docs/internals/measurements.md", readmeFile}
}

const (
	publishedWindowsMin = 5  // of each cell of the chat workload, except restart
	publishedSecondsMin = 60 // of each rate, except after a restart and for the bursts of conversations
	// disturbedCores is the value of the figure otherCores above which a window says little about the system.
	disturbedCores = 0.2
)

// readReport reads the report of a block of the performance page. headline is the block of the same name in the README.
func readReport(file, name string) (block measure.Report, headline string, _ error) {
	sides, isPair := map[string][2]string{
		"plain": {"VIPKV", "etcd"}, "ranges": {"64 ranges", "one range"}, "conversations": {},
	}[name]
	var chat chatReport
	var pairs report
	switch err := readJSON(file, &block); {
	case err != nil:
		return block, "", err
	case block.Commit == "":
		return block, "", errors.New("it names no commit, so commit your changes first")
	case name == "chat-delays":
		if err := cmp.Or(readJSON(file, &chat), chat.checkDelays(), chat.checkPublishable()); err != nil {
			return block, "", err
		}
		block.Text = chat.delayedText()
	case name == "chat":
		if err := cmp.Or(readJSON(file, &chat), chat.checkPublishable()); err != nil {
			return block, "", err
		}
		if chat.Delays != nil {
			return block, "", errors.New("it was measured with -delays")
		}
		block.Text, block.Chart, headline = chat.text(), string(chat.chart()), chat.headline()
	case isPair:
		if err := cmp.Or(readJSON(file, &pairs), pairs.checkPublishable(name == "conversations")); err != nil {
			return block, "", err
		}
		block.Text = pairs.table(sides[0], sides[1])
	case block.Text == "":
		return block, "", errors.New("it has no results")
	}
	return block, headline, nil
}

var (
	errDisturbed = errors.New("it was measured beside other work")
	errTooShort  = errors.New("its rates cover less than a minute")
)

func (r *report) checkPublishable(bursts bool) error {
	switch {
	case len(r.Cells) == 0 || r.failed() > 0:
		return errors.New("it has no results, or failed operations")
	case r.Seconds < publishedSecondsMin && !bursts:
		return errTooShort
	case r.otherCores() > disturbedCores:
		return errDisturbed
	}
	return nil
}

// checkPublishable returns an error unless the report is complete and undisturbed.
func (r *chatReport) checkPublishable() error {
	if err := r.failure(); err != nil {
		return fmt.Errorf("it has failures: %w", err)
	}
	for _, name := range []string{chatSubject, chatPostgresLive, chatPostgresClustered} {
		if r.windows(name, chatHeadline) == nil {
			return fmt.Errorf("it lacks results of %s", name)
		}
	}
	if r.SubkeyHours == 0 {
		return errors.New("its history was not encrypted as over a year")
	}
	window := time.Duration(r.WindowSeconds * float64(time.Second))
	for _, s := range r.Systems {
		for _, c := range chatCells(r.Callers) {
			switch n := len(s.Cells[c.name]); {
			case !c.appliesTo(s.System), c.kind == ageCell, r.Delays != nil && !c.hasDelays():
			case n == 0:
				return fmt.Errorf("it lacks results of %s", s.System)
			case n < publishedWindowsMin && c.kind != restartCell:
				return fmt.Errorf("it has %d windows of %s, and needs %d", n, c.name, publishedWindowsMin)
			case float64(n)*c.length(window).Seconds() < publishedSecondsMin && c.kind != restartCell:
				return errTooShort
			case c.kind == curveCell && overall(s.Cells[c.name], otherCores) > disturbedCores:
				return errDisturbed
			case c.compacts() && s.System == chatSubject && overall(s.Cells[c.name], compacted) == 0:
				return fmt.Errorf("no compaction ran with %d callers", c.callers)
			}
		}
		all := slices.Concat(slices.Collect(maps.Values(s.Cells))...)
		if overall(all, otherCores) > disturbedCores {
			return errDisturbed
		}
	}
	return nil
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

// publish rewrites the documents below root. The text between <!-- make bench: NAME --> and <!-- end --> comes from NAME.json
// in dir. It writes nothing unless all reports are sound and of one commit. If partial is true, a block without a report stays.
func publish(dir, root string, partial bool) error {
	marked := regexp.MustCompile(`(?s)(<!-- make bench: ([\w-]+) -->\n).*?<!-- end -->`)
	files, commit := map[string]string{}, ""
	for _, page := range publishedPages() {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			return err
		}
		files[page] = string(text)
		for _, m := range marked.FindAllStringSubmatch(files[page], -1) {
			old, begin, name := m[0], m[1], m[2]
			r, headline, err := readReport(filepath.Join(dir, name+".json"), name)
			if partial && errors.Is(err, fs.ErrNotExist) {
				fmt.Printf("%s keeps its figures of %s.\n", page, name)
				continue
			}
			if commit = cmp.Or(commit, r.Commit); err == nil && r.Commit != commit {
				err = fmt.Errorf("it is of the commit %s, but others are of %s", r.Commit, commit)
			}
			if err != nil {
				return fmt.Errorf("%s.json: %w; run make bench CASE=%[1]s on an idle machine", name, err)
			}
			if page == readmeFile {
				r.Text = headline
			} else if r.Chart != "" {
				files[filepath.Join(filepath.Dir(page), name+".svg")] = r.Chart
			}
			files[page] = strings.Replace(files[page], old, begin+"\n"+r.Text+"\nMeasured at commit "+commit+".\n\n<!-- end -->", 1)
		}
	}
	if commit == "" {
		return fmt.Errorf("%s has no report: run make bench", dir)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	fmt.Printf("Wrote %s.\n", strings.Join(slices.Sorted(maps.Keys(files)), ", "))
	return nil
}

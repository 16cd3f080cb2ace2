package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/cmd/bench/delay"
)

type results struct {
	chat, delayed                chatReport
	plain, ranges, conversations report
	suite                        measure.Report
}

// writeResults writes the reports of a run, after change has edited them.
func writeResults(t *testing.T, change func(*results)) (dir string) {
	pair := func(cell string) report {
		return report{Commit: "0123abcd", Seconds: 60, Cells: []result{{Cell: cell,
			VIPKV: []figures{{completed: 1, rate: 12345, p99: 7}}, Peer: []figures{{completed: 1, rate: 4115, p99: 21}}}}}
	}
	r := &results{chat: chatReport{Commit: "0123abcd", WindowSeconds: 24, Callers: 64, SubkeyHours: 720}, suite: measure.Report{Commit: "0123abcd", Text: "figures\n"},
		plain: pair("put, 64"), ranges: pair("put, 64"), conversations: pair("send against append")}
	for i, name := range []string{chatSubject, chatFewRanges, chatBase, chatPostgresLive, chatPostgresClustered} {
		s := &chatResult{System: name, Cells: map[string][]figures{}}
		for _, c := range chatCells(64) {
			for round := 0; round < publishedWindowsMin && c.appliesTo(name); round++ {
				s.Cells[c.name] = append(s.Cells[c.name], figures{completed: float64(800 + 100*round), rate: float64((800 + 100*round) * (i + 1)), p99: 50, compacted: 9})
			}
		}
		s.Cells["curve-256"] = slices.Repeat([]figures{{completed: 1, rate: 4500, p99: 90, compacted: 7, poolSize: 32}}, 5)
		r.chat.Systems = append(r.chat.Systems, s)
	}
	r.delayed = r.chat
	r.delayed.Delays = &delay.Latencies{RoundTrip: addedRoundTrip, Sync: addedSync}
	change(r)
	dir = t.TempDir()
	for name, report := range map[string]any{"chat": r.chat, "chat-delays": r.delayed, "plain": r.plain, "ranges": r.ranges, "conversations": r.conversations,
		"scale": r.suite, "overload": r.suite, "isolation": r.suite, "standby": r.suite, "history": r.suite, "operations": r.suite,
		"bulk": r.suite, "thread": r.suite} {
		if err := writeJSON(filepath.Join(dir, name+".json"), report); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// copyDocuments copies the repository's own pages, so a page that loses a marker fails the tests.
func copyDocuments(t *testing.T) (root string, read func() string) {
	root = t.TempDir()
	readIn := func(root, name string) []byte {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	for _, name := range publishedPages() {
		if err := os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name), readIn("../..", name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root, func() (all string) {
		for _, name := range publishedPages() {
			all += string(readIn(root, name))
		}
		return all
	}
}

func TestDelayedRowsNeedTheirDelays(t *testing.T) {
	read := func(name string, change func(*results)) (string, error) {
		block, _, err := readReport(filepath.Join(writeResults(t, change), name+".json"), name)
		return block.Text, err
	}
	if text, err := read("chat-delays", func(*results) {}); err != nil || !strings.Contains(text, "0.20 ms more, and a sync 0.50 ms") ||
		!strings.Contains(text, "| 16 | VIPKV | 1,000 |") {
		t.Errorf("%v\n%s", err, text)
	}
	for _, change := range []func(*results){func(r *results) { r.delayed.Delays = nil }, func(r *results) { r.delayed.Delays.Sync /= 2 }} {
		if _, err := read("chat-delays", change); err == nil {
			t.Error("a report with other delays is published")
		}
	}
	if _, err := read("chat", func(r *results) { r.chat = r.delayed }); err == nil {
		t.Error("a report with delays is published as one without")
	}
}

func TestPublish(t *testing.T) {
	root, read := copyDocuments(t)
	dir := writeResults(t, func(*results) {})
	if err := publish(dir, root, false); err != nil {
		t.Fatal(err)
	}
	first := read()
	for _, want := range []string{
		"standby -->\n\nfigures\n\nMeasured at commit 0123abcd",
		"| chat: all together | VIPKV | 1,000 | 800 | 1,200 |  | 50.0 |", "| put, 64 | 12,345 | 4,115 | 3.00 | 7.00 | 21.0 |",
		"| VIPKV | PostgreSQL, interleaved | PostgreSQL, clustered |", "by it |  | 0.25 | 0.20 |", "| send | append | 12,345 |",
		"](chat.svg)", "](docs/reference/chat.svg)", "| 256 | VIPKV | 4,500 |", "clustered | 4,500 | 1.00 | 90.0 | 32 |", "highest rate divided by it |  | 1.00 | 0.90 |",
		"| operations a second with 64 callers | 1,000 | 4,000 | 5,000 |",
	} {
		if !strings.Contains(first, want) {
			t.Errorf("the documents lack %q", want)
		}
	}
	if err := publish(dir, root, false); err != nil || read() != first {
		t.Errorf("a second run has changed the documents, or failed: %v", err)
	}
}

func TestTableWithoutReportStaysOnlyOnRequest(t *testing.T) {
	root, read := copyDocuments(t)
	dir := writeResults(t, func(*results) {})
	if err := os.Remove(filepath.Join(dir, "chat.json")); err != nil || publish(dir, root, false) == nil || publish(t.TempDir(), root, true) == nil {
		t.Errorf("incomplete results were published (%v)", err)
	}
	if err := publish(dir, root, true); err != nil || strings.Count(read(), "0123abcd") != 12 {
		t.Errorf("%d tables name the new commit: %v", strings.Count(read(), "0123abcd"), err)
	}
}

func TestPublishRefusesDoubtfulResults(t *testing.T) {
	for want, change := range map[string]func(*results){
		"names no commit":       func(r *results) { r.chat.Commit = "" },
		"is of the commit":      func(r *results) { r.suite.Commit = "89abcdef" },
		"plain.json: its rates": func(r *results) { r.plain.Seconds = 45 },
		"chat.json: its rates":  func(r *results) { r.chat.WindowSeconds = 3 },
		"lacks results of":      func(r *results) { delete(r.chat.Systems[1].Cells, "send") },
		"failed operations":     func(r *results) { r.plain.Cells[0].Peer[0][failures] = 1 },
		"beside other work":     func(r *results) { r.ranges.Cells[0].Peer[0][otherCores] = 1 },
		"chat.json: it was": func(r *results) {
			r.chat.Systems[0].Cells[chatHeadline] = slices.Repeat([]figures{{otherCores: .25}}, 5)
		},
		"as over a year":              func(r *results) { r.chat.SubkeyHours = 0 },
		"no compaction ran with 256":  func(r *results) { r.chat.Systems[0].Cells["curve-256"][0][compacted] = 0 },
		"lacks results of PostgreSQL": func(r *results) { delete(r.chat.Systems[3].Cells, "curve-1024") },
		"has 1 windows":               func(r *results) { r.chat.Systems[0].Cells["send"] = []figures{{}} },
		"has failures":                func(r *results) { r.chat.Systems[0].Cells["send"][0][failures] = 1 },
	} {
		root, read := copyDocuments(t)
		before := read()
		if err := publish(writeResults(t, change), root, false); err == nil || !strings.Contains(err.Error(), want) || read() != before {
			t.Errorf("got %v, want %q and unchanged documents", err, want)
		}
	}
}

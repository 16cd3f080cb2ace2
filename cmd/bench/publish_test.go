package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

type results struct {
	chat                                chatReport
	plain, ranges, scale, conversations report
}

// writeResults writes the reports of a run, after change has edited them.
func writeResults(t *testing.T, change func(*results)) (dir string) {
	pair := func(cell string) report {
		return report{Commit: "0123abcd", Cells: []result{{Cell: cell,
			VIPKV: []figures{{rate: 12345, p99: 7}}, Peer: []figures{{rate: 4115, p99: 21}}}}}
	}
	r := &results{chat: chatReport{Commit: "0123abcd"}, plain: pair("put, 64"), ranges: pair("put, 64"), scale: pair("put"), conversations: pair("send")}
	for i, name := range []string{chatSubject, chatFewRanges, chatKeys, chatPostgresLive, chatPostgresClustered} {
		s := &chatResult{System: name, Cells: map[string][]figures{}}
		for _, c := range chatCells() {
			for round := 0; round < publishedWindowsMin && c.appliesTo(name); round++ {
				s.Cells[c.name] = append(s.Cells[c.name], figures{rate: float64((800 + 100*round) * (i + 1)), p99: 50})
			}
		}
		r.chat.Systems = append(r.chat.Systems, s)
	}
	change(r)
	dir = t.TempDir()
	for name, report := range map[string]any{"chat": r.chat, "plain": r.plain, "ranges": r.ranges, "scale": r.scale, "conversations": r.conversations} {
		if err := writeJSON(filepath.Join(dir, name+".json"), report); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// copyDocuments copies the repository's own pages, so a page that loses a marker fails the tests.
func copyDocuments(t *testing.T) (root string, read func() string) {
	root = t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, filepath.Dir(performancePage)), 0o755); err != nil {
		t.Fatal(err)
	}
	readIn := func(root, name string) []byte {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	for _, name := range []string{performancePage, readmeFile} {
		if err := os.WriteFile(filepath.Join(root, name), readIn("../..", name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root, func() string { return string(readIn(root, performancePage)) + string(readIn(root, readmeFile)) }
}

func TestPublish(t *testing.T) {
	root, read := copyDocuments(t)
	dir := writeResults(t, func(*results) {})
	if err := publish(dir, root); err != nil {
		t.Fatal(err)
	}
	first := read()
	for _, want := range []string{
		"at commit 0123abcd", "| chat: all together | ops/s | 1,000 (900-1,100) | 2,000 (1,800-2,200) |", "| put, 64 | 12,345 | 4,115 | 3.00 | 7.00 | 21.0 |",
		"| VIPKV | PostgreSQL, interleaved | PostgreSQL, clustered |", "(quartiles) |  | 0.25 (0.25-0.25) | 0.20 (0.20-0.20) |",
		"| operations a second | 1,000 | 4,000 | 5,000 |", "| put |\n|---|\n| 3.0 |",
	} {
		if !strings.Contains(first, want) {
			t.Errorf("the documents lack %q", want)
		}
	}
	if err := publish(dir, root); err != nil || read() != first {
		t.Errorf("a second run has changed the documents, or failed: %v", err)
	}
}

func TestTableWithoutReportStays(t *testing.T) {
	root, read := copyDocuments(t)
	later := writeResults(t, func(r *results) {
		r.chat.Commit, r.scale.Date = "89abcdef", time.Date(2001, 2, 3, 0, 0, 0, 0, time.UTC)
	})
	err := errors.Join(os.Remove(filepath.Join(later, "chat.json")), publish(writeResults(t, func(*results) {}), root), publish(later, root))
	if n := strings.Count(read(), "2001-02-03"); err != nil || n != 1 || strings.Count(read(), "0123abcd") != 1 {
		t.Errorf("%d tables name the later date: %v", n, err)
	}
	if publish(t.TempDir(), root) == nil {
		t.Error("an empty directory was published")
	}
}

func TestPublishRefusesDoubtfulResults(t *testing.T) {
	for want, change := range map[string]func(*results){
		"names no commit":        func(r *results) { r.chat.Commit = "" },
		"scale.json names no":    func(r *results) { r.scale.Commit = "" },
		"lacks results of":       func(r *results) { delete(r.chat.Systems[1].Cells, "send") },
		"failed operations":      func(r *results) { r.plain.Cells[0].Peer[0][failures] = 1 },
		"beside other work":      func(r *results) { r.ranges.Cells[0].Peer[0][otherCores] = 1 },
		"chat.json was measured": func(r *results) { r.chat.Systems[0].Cells[chatHeadline] = slices.Repeat([]figures{{otherCores: 1}}, 5) },
		"has 1 windows":          func(r *results) { r.chat.Systems[0].Cells["send"] = []figures{{}} },
		"has failures":           func(r *results) { r.chat.Systems[0].Cells["send"][0][failures] = 1 },
	} {
		root, read := copyDocuments(t)
		before := read()
		if err := publish(writeResults(t, change), root); err == nil || !strings.Contains(err.Error(), want) || read() != before {
			t.Errorf("got %v, want %q and unchanged documents", err, want)
		}
	}
}

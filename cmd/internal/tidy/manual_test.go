package tidy

import (
	"fmt"
	"slices"
	"testing"
)

func TestManualBites(t *testing.T) {
	tree := newTree()
	tree.add(contentsPage, []byte("[a](a/a.md) [b](a/a.md#the-top-010) [c](a/a.md#x-1) [d](a/a.md#code) [e](#gone) [f](https://f/g#h)\n"))
	tree.add("docs/a/a.md", []byte("# The `top`, 0.1.0\n## X\n## X\n```\n# code\n```\nChange\ndata in 1700000, since 6a24958.\n"))
	tree.add("docs/a/b.md", nil)
	tree.add("docs/internals/adr/1.md", []byte("6a24958"))
	tree.add("figures.md", []byte("<!-- make bench: a -->bb89f504<!-- end --> 383801c3 <!-- make bench: b --><!-- end -->"))
	got := slices.Concat(brokenAnchors(tree), unlistedPages(tree), namedCommits(tree),
		missingTerms(tree, map[string][]string{"docs/a/a.md": {"change data", "ange"}}))
	want := []string{
		contentsPage + ": links to #code, which is no heading of docs/a/a.md",
		contentsPage + ": links to #gone, which is no heading of " + contentsPage,
		"docs/a/b.md: is not listed in " + contentsPage,
		"docs/a/a.md: names the commit 6a24958; name a release instead",
		`figures.md: the table of "make bench: b" names no commit`,
		"figures.md: names the commit 383801c3; name a release instead",
		`docs/a/a.md: lacks the term "ange", by which readers search for it`,
	}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

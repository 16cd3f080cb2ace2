package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// example is a block of a page that is marked "sh", with the block marked "text" that directly follows it, if any.
// docs/internals/development.md has the rules for authors.
type example struct {
	page     string
	commands string
	shown    string // the standard output that the page shows; empty: none
	shownAt  int    // the offset of shown in the page
	varies   bool   // numbers and the rows of tables depend on the cluster's state
}

// parseExamples returns the examples in the text of a page. Blocks that a reader has to adapt are not marked.
func parseExamples(page, text string) (all []example) {
	blocks := regexp.MustCompile("(?sm)^ *```(?:sh|bash|shell)\n(.*?)```(?:\\s*```text( varies)?\n(.*?)```)?")
	for _, at := range blocks.FindAllStringSubmatchIndex(text, -1) {
		e := example{page: page, commands: text[at[2]:at[3]], varies: at[4] >= 0}
		if at[6] >= 0 {
			e.shown, e.shownAt = text[at[6]:at[7]], at[6]
		}
		all = append(all, e)
	}
	return all
}

// shows reports whether the page shows what the commands have printed. A line "..." stands for any lines.
func (e example) shows(printed string) bool {
	pattern := regexp.QuoteMeta(e.stable(e.shown))
	pattern = regexp.MustCompile(`(?m)^(\\\.){3}\n`).ReplaceAllLiteralString(pattern, `(.*\n)*`)
	return regexp.MustCompile(`^` + pattern + `$`).MatchString(e.stable(printed))
}

// stable replaces the parts of an output that differ between runs.
func (e example) stable(output string) string {
	for _, part := range []struct{ name, pattern string }{
		{"<credential>", `vipkv1_\S+`},
		{"<token>", `(?m)^token \S+$`},
		{"<epoch>", `"epoch":"[\w-]{22}"`},
		{"<time>", `\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)`},
		{"<address>", `127\.0\.0\.1:\d+`},
		{"<build>", `\b(devel|v?\d+\.\d+\.\d+)[\w.+-]*`},
		{"<id>", `\b[0-9a-f]{13,}\b`}, // also versions, and times in milliseconds
		{"<size>", `\b[\d.]+ ([KMG]i)?B\b`},
		{"<duration>", `\b(\d+m)?[\d.]+m?s\b`},
		{"", `(?m) +$`},
		{" ", ` +`},
	} {
		output = regexp.MustCompile(part.pattern).ReplaceAllLiteralString(output, part.name)
	}
	output = strings.TrimSuffix(output, "\n") + "\n"
	if e.varies {
		output = regexp.MustCompile(`(?m)^([A-Z/ ]+\n)(.+\n)*`).ReplaceAllString(output, "$1")
		output = regexp.MustCompile(`\d+`).ReplaceAllLiteralString(output, "<number>")
	}
	return output
}

func TestParseExamples(t *testing.T) {
	got := parseExamples("p", "```sh\na\n```\n\n```text varies\nb\n```\n```\nc\n```\n```sh\nd\n```\nprose\n```text\ne\n```\n")
	want := []example{{page: "p", commands: "a\n", shown: "b\n", shownAt: 28, varies: true}, {page: "p", commands: "d\n"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestExampleShows(t *testing.T) {
	for _, c := range []struct {
		shown, printed string
		varies, want   bool
	}{
		{shown: "2026-01-02T03:04:05Z  13 B, 419ms\n", printed: "2027-11-12T13:14:15.678+01:00 1.1 KiB, 1m1.5s\n", want: true},
		{shown: "ok, version 471501425124835328\n", printed: "ok, version 471501425265606656\n", want: true},
		{shown: "ok, version 471501425124835328\n", printed: "ok, version 0\n"},
		{shown: "UNREAD\n2\n", printed: "UNREAD\n3\n"},
		{shown: "a\n", printed: "a\nb\n"},
		{shown: "b\n", printed: "a\nb\n"},
		{shown: "a\n", printed: ""},
		{shown: "a...\n", printed: "abcd\n"},
		{shown: "a\n...\nd\n", printed: "a\nb\nc\nd\n", want: true},
		{shown: "a\n...\nd\n", printed: "a\nd\n", want: true},
		{shown: "a\n...\nd\n", printed: "a\nb\ncd\n"},
		{shown: "ID  LOAD\n1  a\n\n2 ranges\n", printed: "ID LOAD\n2 b\n3 c\n\n14 ranges\n", varies: true, want: true},
		{shown: "ID  LOAD\n1  a\n", printed: "ID  SIZE\n1  a\n", varies: true},
		{shown: "ID\n1\n\nno problems\n", printed: "ID\n1\n\nproblems\n", varies: true},
	} {
		if got := (example{shown: c.shown, varies: c.varies}).shows(c.printed); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

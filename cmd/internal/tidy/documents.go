package tidy

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	architectureLines = 300
	dependenciesADR   = "docs/adr/0002-dependencies.md"
	readmeExample     = "kv/client/example_test.go"
)

// Documents checks the Markdown files: relative links must have a target, each direct dependency needs a reason in the
// ADR, no two ADRs have the same number, and the README's Go code must be part of an example that runs as a test.
func Documents(t *Tree) []Offence {
	out := append(links(t), adrNumbers(t)...)
	if n := bytes.Count(t.texts["docs/architecture.md"], []byte("\n")); n >= architectureLines {
		what := fmt.Sprintf("%d lines; it must stay below %d", n, architectureLines)
		out = append(out, Offence{"docs/architecture.md", what})
	}
	for _, mod := range append(direct(t.texts["go.mod"]), tools(t.texts["tools/go.mod"])...) {
		if !bytes.Contains(t.texts[dependenciesADR], []byte(mod)) {
			out = append(out, Offence{dependenciesADR, "gives no reason for " + mod})
		}
	}
	example := lines(t.texts[readmeExample])
	for _, line := range goCode(t.texts["README.md"]) {
		if !slices.Contains(example, line) {
			out = append(out, Offence{"README.md", fmt.Sprintf("%q is not in %s", line, readmeExample)})
		}
	}
	return out
}

// adrNumbers reports ADRs that share a number.
func adrNumbers(t *Tree) []Offence {
	var out []Offence
	taken := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(t.texts)) {
		number, _, ok := strings.Cut(path.Base(name), "-")
		if !ok || path.Dir(name) != path.Dir(dependenciesADR) {
			continue
		}
		if other := taken[number]; other != "" {
			out = append(out, Offence{name, "has the number of " + other})
		}
		taken[number] = name
	}
	return out
}

// links reports the relative links in Markdown files whose target does not exist.
func links(t *Tree) []Offence {
	var out []Offence
	link := regexp.MustCompile(`\]\(([^)#:]+)\)`)
	for name, text := range t.texts {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, m := range link.FindAllSubmatch(text, -1) {
			to := path.Join(path.Dir(name), string(m[1]))
			if !t.exists(to) {
				out = append(out, Offence{name, "links to " + to + ", which is not there"})
			}
		}
	}
	return out
}

func (t *Tree) exists(name string) bool {
	for have := range t.texts {
		if within(have, name) {
			return true
		}
	}
	return false
}

// direct returns the modules that a go.mod requires directly.
func direct(mod []byte) []string {
	var out []string
	require := regexp.MustCompile(`^\t(\S+) v\S+$`)
	for _, line := range strings.Split(string(mod), "\n") {
		if m := require.FindStringSubmatch(line); m != nil {
			out = append(out, m[1])
		}
	}
	return out
}

// tools returns the tools that a go.mod lists.
func tools(mod []byte) []string {
	_, block, _ := strings.Cut(string(mod), "tool (")
	block, _, _ = strings.Cut(block, ")")
	return strings.Fields(block)
}

// lines returns the lines of a text without their indentation.
func lines(text []byte) []string {
	var out []string
	for line := range bytes.Lines(text) {
		out = append(out, string(bytes.TrimSpace(line)))
	}
	return out
}

// goCode returns the lines in the Go blocks of a Markdown text.
func goCode(text []byte) []string {
	var out []string
	in := false
	for _, line := range lines(text) {
		switch {
		case line == "```go":
			in = true
		case line == "```":
			in = false
		case in && line != "":
			out = append(out, line)
		}
	}
	return out
}

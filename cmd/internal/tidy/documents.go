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
	dependenciesADR = "docs/internals/adr/0002-dependencies.md" // gives the reason for each dependency
	readmeExample   = "kv/client/example_test.go"               // runs the README's Go code as a test
)

// Documents checks these rules for the Markdown files:
//   - The target of each relative link exists.
//   - No two ADRs have the same number.
//   - dependenciesADR mentions each direct dependency and each tool.
//   - Each line of Go code in the README is also in readmeExample.
func Documents(t *Tree) []Offence {
	out := append(brokenLinks(t), duplicateADRNumbers(t)...)
	for _, mod := range append(directDeps(t.texts["go.mod"]), toolDeps(t.texts["tools/go.mod"])...) {
		if !bytes.Contains(t.texts[dependenciesADR], []byte(mod)) {
			out = append(out, Offence{dependenciesADR, "gives no reason for " + mod})
		}
	}
	example := trimmedLines(t.texts[readmeExample])
	for _, line := range goCode(t.texts["README.md"]) {
		if !slices.Contains(example, line) {
			out = append(out, Offence{"README.md", fmt.Sprintf("%q is not in %s", line, readmeExample)})
		}
	}
	return out
}

// duplicateADRNumbers reports ADRs that share a number.
func duplicateADRNumbers(t *Tree) []Offence {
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

// brokenLinks reports the relative links in Markdown files whose target does not exist. Manual checks anchors.
func brokenLinks(t *Tree) []Offence {
	var out []Offence
	link := regexp.MustCompile(`\]\(([^)#:]+)(#[^)]*)?\)`)
	goBlock := regexp.MustCompile("(?ms)^```go\n.*?^```") // a call of a generic function looks like a link
	for name, text := range t.texts {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, m := range link.FindAllSubmatch(goBlock.ReplaceAll(text, nil), -1) {
			to := path.Join(path.Dir(name), string(m[1]))
			if !t.exists(to) {
				out = append(out, Offence{name, "links to " + to + ", which is not there"})
			}
		}
	}
	return out
}

// exists reports whether name is a text file, or a folder that contains one.
func (t *Tree) exists(name string) bool {
	for file := range t.texts {
		if within(file, name) {
			return true
		}
	}
	return slices.Contains(t.binaries, name)
}

// directDeps returns the modules that a go.mod requires directly.
func directDeps(mod []byte) []string {
	var out []string
	require := regexp.MustCompile(`^\t(\S+) v\S+$`)
	for _, line := range strings.Split(string(mod), "\n") {
		if m := require.FindStringSubmatch(line); m != nil {
			out = append(out, m[1])
		}
	}
	return out
}

// toolDeps returns the tools that a go.mod lists.
func toolDeps(mod []byte) []string {
	_, block, _ := strings.Cut(string(mod), "tool (")
	block, _, _ = strings.Cut(block, ")")
	return strings.Fields(block)
}

// trimmedLines returns the lines of a text without their indentation.
func trimmedLines(text []byte) []string {
	var out []string
	for line := range bytes.Lines(text) {
		out = append(out, string(bytes.TrimSpace(line)))
	}
	return out
}

// goCode returns the lines in the Go blocks of a Markdown text.
func goCode(text []byte) []string {
	var out []string
	inBlock := false
	for _, line := range trimmedLines(text) {
		switch {
		case line == "```go":
			inBlock = true
		case line == "```":
			inBlock = false
		case inBlock && line != "":
			out = append(out, line)
		}
	}
	return out
}

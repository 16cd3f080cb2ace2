package tidy

import (
	"bytes"
	"fmt"
	"go/build/constraint"
	"path"
	"slices"
	"strings"
)

// PackageComments checks that each package has a comment that go doc shows. The packages in packagesNeedingDoc also
// need a doc.go that covers each topic in requiredTopics.
func PackageComments(t *Tree) []Offence {
	var out []Offence
	for _, folder := range t.folders() {
		if within(folder, "tools") {
			continue
		}
		comments, inDocGo, pkgName := packageComments(t, folder)
		switch {
		case pkgName == "":
			continue // only generated files or tests
		case len(comments) == 0:
			out = append(out, Offence{folder, "has no package comment that go doc shows"})
			continue
		case len(comments) > 1:
			out = append(out, Offence{folder, "has more than one package comment: go doc joins them"})
		}
		want := "Package " + pkgName + " "
		if pkgName == "main" {
			want = "Command " + path.Base(folder) + " "
		}
		if !strings.HasPrefix(comments[0], want) {
			out = append(out, Offence{folder, fmt.Sprintf("its comment must begin with %q", want)})
		}
		if slices.Contains(packagesNeedingDoc(), folder) {
			out = append(out, checkDocGo(folder, comments[0], inDocGo)...)
		}
	}
	return out
}

// checkDocGo checks that a package comment is in doc.go, and that it covers each required topic.
func checkDocGo(folder, comment string, inDocGo bool) []Offence {
	var out []Offence
	if !inDocGo {
		out = append(out, Offence{folder, "its comment belongs in doc.go"})
	}
	for _, topic := range requiredTopics() {
		if !topic.pattern.MatchString(comment) {
			out = append(out, Offence{folder + "/doc.go", "does not cover this topic: " + topic.name})
		}
	}
	return out
}

// packageComments returns the package comments in a folder, whether one of them is in doc.go, and the package's name.
// It ignores tests, generated files, and files that need a build tag. If no file remains, the name is empty.
func packageComments(t *Tree, folder string) (comments []string, inDocGo bool, name string) {
	for _, s := range t.sources {
		if s.folder != folder || s.generated || strings.HasSuffix(s.path, "_test.go") ||
			!inDefaultBuild(s) {
			continue
		}
		name = s.file.Name.Name
		if s.file.Doc == nil {
			continue
		}
		if text := s.file.Doc.Text(); strings.TrimSpace(text) != "" {
			comments = append(comments, text)
			inDocGo = inDocGo || path.Base(s.path) == "doc.go"
		}
	}
	return comments, inDocGo, name
}

// inDefaultBuild reports whether a file is part of a Linux build without tags.
func inDefaultBuild(s *source) bool {
	for line := range bytes.Lines(s.text) {
		line = bytes.TrimSpace(line)
		if bytes.HasPrefix(line, []byte("package ")) {
			break
		}
		if !constraint.IsGoBuild(string(line)) {
			continue
		}
		e, err := constraint.Parse(string(line))
		if err != nil {
			return true
		}
		return e.Eval(func(tag string) bool {
			return tag == "linux" || tag == "unix" || tag == "amd64" || strings.HasPrefix(tag, "go1")
		})
	}
	return true
}

// Names reports Go files and folders with vague names (see badNames).
func Names(t *Tree) []Offence {
	var out []Offence
	for _, s := range t.sources {
		base := strings.TrimSuffix(strings.TrimSuffix(path.Base(s.path), ".go"), "_test")
		if badNames().MatchString(base) || badNames().MatchString(path.Base(s.folder)) {
			out = append(out, Offence{s.path, "this name says nothing: name it after its content"})
		}
	}
	return out
}

// Text checks all text files for forbidden text.
func Text(t *Tree) []Offence {
	var out []Offence
	for name, text := range t.texts {
		// Skip this package, whose tables contain the forbidden text. Skip go.sum, whose hashes may match by chance.
		if within(name, "cmd/internal/tidy") || strings.HasSuffix(name, "go.sum") {
			continue
		}
		for _, f := range forbiddenText() {
			for _, at := range f.text.FindAllIndex(text, -1) {
				found := bytes.TrimSpace(text[at[0]:at[1]])
				line := 1 + bytes.Count(text[:at[1]], []byte("\n"))
				message := fmt.Sprintf("%q: %s", found, f.why)
				out = append(out, Offence{fmt.Sprintf("%s:%d", name, line), message})
			}
		}
	}
	slices.SortFunc(out, func(a, b Offence) int { return strings.Compare(a.String(), b.String()) })
	return out
}

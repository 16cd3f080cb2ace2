// Package tidy contains the rules for this repository as tables, and the test that applies them. The rules cover
// imports between packages, PURE packages (those without I/O, clocks or goroutines), banned calls and their
// replacements, package-level state, and the links in documents.
//
// The package leaves style to gofmt, vet and staticcheck. It only parses the sources and builds nothing.
//
// Each check is a function, such as Layers or Calls, that takes the repository's files (a Tree) and returns all
// violations of its rules (offences). The tables are in policy.go. Never change a table just to make a build pass.
//
// How to test it: `go test ./cmd/internal/tidy`.
package tidy

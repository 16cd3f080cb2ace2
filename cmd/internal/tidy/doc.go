// Package tidy contains the rules for this repository as tables, and the test that applies them. The rules cover
// imports between packages, PURE packages (those without I/O, clocks or goroutines), the sizes of files, functions and
// lines, banned calls and their replacements, package comments, and forbidden text.
//
// The package leaves style to gofmt, vet and staticcheck. It only parses the sources and builds nothing.
//
// Each check is a function, such as Layers or Calls, that takes the repository's files (a Tree) and returns all
// violations of its rules (offences). The tables are in policy.go. Changing one needs an architecture decision record
// (ADR) in docs/adr. Never change a table just to make a build pass.
//
// ratchet.tsv lists the sizes that already exceeded their limit when the rule was introduced. These sizes may only
// shrink, hence the name ratchet. When a size has shrunk, `go test ./cmd/internal/tidy -update` rewrites the file. The
// flag also records sizes that have grown, so check its changes before you commit them.
//
// How to test it: `go test ./cmd/internal/tidy`.
package tidy

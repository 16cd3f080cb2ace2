// Package tidy contains the rules for this repository as tables, and the test that applies them. The rules cover
// imports between packages, PURE packages (those without I/O, clocks or goroutines), the sizes of files, functions and
// lines, banned calls and their replacements, package comments, and forbidden text.
//
// The package leaves style to gofmt, vet and staticcheck. It only parses the sources and builds nothing.
//
// How to test it: `go test ./cmd/internal/tidy`. Each check reports all offences at once. ratchet.tsv lists the sizes
// that exceeded their limit when the rule was introduced. These sizes may only shrink, hence the name ratchet. When one
// has shrunk, `go test ./cmd/internal/tidy -update` rewrites the file. The tables in policy.go are changed through an
// ADR, never to make a build pass.
package tidy

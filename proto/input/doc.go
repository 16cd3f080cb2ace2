// Package input reads what people save and type: text files, secrets, JSON documents, integers, durations, sizes and
// times. Commands, the configuration file and settings all use it, so that one spelling means the same everywhere.
//
// A parser never guesses. If a text has two readings, such as a time without a zone, the error shows how to write it.
// No error names a Go type.
//
// How to test it: go test ./proto/input.
package input

// Package scrub measures how much a node's scrub of its tables slows gets down.
//
// How to run it: make bench CASE=scrub.
package scrub

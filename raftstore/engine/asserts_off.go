//go:build !invariants && !race

package engine

// pebbleAsserts is true in the builds in which Pebble checks its invariants.
const pebbleAsserts = false

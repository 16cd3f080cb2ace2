// Package isolation measures quiet tenants beside loud ones, on real processes. It has only the benchmark that
// `make bench CASE=isolation` runs. docs/internals/benchmarks.md describes the method.
package isolation

// Package overload measures what real processes serve when they are offered more than their capacity. It has only
// benchmarks, which `make bench CASE=overload` runs as root. docs/internals/benchmarks.md describes the method.
package overload

// Package fault provides the hooks that tests need in production code. There are three kinds:
//   - A probe counts how often the code reaches a rare situation. The function Probes lists them all.
//   - A quirk lets the code do something legal but unusual, such as dropping a cache entry early. The function Quirks
//     lists them all. Quirks are active only during a run: one simulation, from Begin to End.
//   - A mutant is a deliberate bug that the simulator and the checkers must detect. Package chaos/mutants patches
//     mutants into a test build; this package only switches them on.
//
// The subpackage point adds places at which a test can kill the process.
//
// Without the build tag `chaos`, all hooks are no-ops that the compiler removes. A test asserts that the release binary
// contains no symbol of this package.
//
// The design is explained in ADR 0010.
package fault

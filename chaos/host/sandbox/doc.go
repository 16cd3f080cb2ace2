// Package sandbox runs a program, such as a test binary, in network and mount namespaces of its own. Changes to
// networks and mounts then affect no other process, and disappear when the program exits or crashes. Main
// starts the program again inside the namespaces. The outer process waits for the inner process, and then removes that
// process's temporary files and control groups.
//
// Without root there is no sandbox: the program runs in the host's namespaces, and Inside returns false. Required
// reports whether tests must then fail (CHAOS_REQUIRE=1, as in CI) or may be skipped.
//
// How to test it: go test ./chaos/host/sandbox.
package sandbox

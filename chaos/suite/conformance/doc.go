// Package conformance runs the same calls, with the same expectations, against kv/client/clienttest and against a real
// node. So an application whose tests pass in memory can rely on what they show.
package conformance

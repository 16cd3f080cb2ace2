// Package proto holds the small types that all layers share: ids, timestamps and epochs. It forms the lowest layer,
// together with its subpackages:
//   - act: how any layer reports an act to the audit log
//   - authz: permissions for methods and keys
//   - backoff: the pauses of retry loops
//   - byterate: limits on the bytes per second of background work
//   - credential: the text format of API keys
//   - dial: connections through slow name servers, slow links and proxies
//   - event: how any layer reports an event
//   - fault: hooks for the simulator and for crash tests
//   - input: text files, numbers and times as people write them
//   - invariant: assertions
//   - keys: the layout of keys in the storage engine
//   - phase: the times of the phases of a call
//   - pipe: many calls on one gRPC stream
//   - porttest: port reservations for tests
//   - printable: escapes text for terminals and pages
//   - problem: the kinds of problems that status reports, with their remedies
//   - readiness: what a node tells callers without a credential
//   - reqid: request ids
//   - reuse: pools of buffers, and the wiping of reused memory
//   - rpcerr: the typed errors of the API
//   - settings: the table of settings
//   - storage: write batches and readers
//   - token: signs and verifies JWTs
//   - version: the gates of cluster versions
//   - vipkv/v1: the public API
//   - vipkv/node/v1: messages between nodes, and stored records
//   - wait: pauses and timeouts that the simulator can control
//
// Package proto itself does no I/O and starts no goroutine. Neither it nor any of its subpackages imports a higher
// layer.
//
// A range is a span of keys that is replicated as a unit, and its descriptor lists its bounds and replicas. The
// placement driver, the service that manages the cluster, allocates range, node and store ids. Replica ids come from a
// counter in the range's descriptor, and timestamps come from the timestamp oracle. No id or timestamp is ever reused.
//
// Invariants:
//
//	I1. Ids of different kinds are different types, so that they cannot be confused.
//	I2. Timestamps are ordered by time: by milliseconds first, then by the counter within a millisecond.
//
// Goroutines and locks: none.
//
// How to test it: `go test ./proto/...`; a package that defines a format has a test that fails if the format changes.
//
// Decided in ADR 0003 (messages between nodes).
package proto

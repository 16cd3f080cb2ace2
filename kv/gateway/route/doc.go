// Package route finds the range that holds a command's keys, and sends the command to the range's leader, which may be
// on any node. It retries the command if that is safe.
//
// Package gateway authorises the requests of clients before it sends them here. Package txn evaluates the commands on
// the leader's node.
//
// A command's route (mvcc.Route) is the key that selects its range. A descriptor holds a range's id, bounds and
// replicas. Each replica is on a store (a node's disk). A location is a cached descriptor, together with the range's
// last known leader. The placement driver is the service that knows the location of every range. A range's epoch is a
// version number in its descriptor; the leader uses it to detect commands that were routed before a split.
//
// The life of a command (Router.Send):
//  1. If the command is a follower read, which any replica may serve, readLocal first tries this node's replica.
//  2. locate finds the range in the cache, or asks the placement driver. Concurrent commands share one lookup.
//  3. attempt sends the command to the last known leader, with the epoch of the cached descriptor.
//  4. After an error, handleError updates the cache and decides whether to retry. Retries continue until the deadline,
//     unless the command is a client's and a probe shows that the range is unavailable (outage.go).
//
// Invariants:
//
//	I1. A write is sent again only under the same request id, so it takes effect at most once. Writes without an id
//	    (such as Truncate, Redact and DeleteRange) are idempotent.
//	I2. If an attempt at a client's write may have been executed, and no later answer shows whether the write took
//	    effect, the caller gets an AmbiguousError.
//	I3. An older descriptor never replaces a newer one in the cache.
//	I4. The range boundaries that Router.Routes shows to a tenant are clipped to that tenant's keys.
//
// Goroutines and locks: each probe has one or two goroutines, which Close ends. Router.mu guards changes of the cache, and is not
// held during calls. A command whose leader is known and answers does not take it.
//
// How to test it: `go test ./kv/gateway/route`; the tests of package kv/node cover the whole path.
//
// Decided in ADR 0007 (failover), 0015 (request ids), 0091 (unavailable ranges).
package route

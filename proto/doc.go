// Package proto holds the small types that all layers share: ids, timestamps, epochs. Together with the packages in its
// folder it is the lowest layer: keys (the layout of an engine's keys), storage (batches and readers), rpcerr (the
// table of errors), reqid (request ids), credential (the text of API keys), authz (authorised spans of keys), wait
// (pauses and timeouts), pipe (many calls on one gRPC stream), invariant (assertions), porttest (ports for tests),
// fault (probes and quirks), vipkv/v1 (the API) and vipkv/node/v1 (messages between nodes, and records).
//
// Package proto itself does no I/O and starts no goroutine. No package in its folder imports a higher layer.
//
// The life of an id: the placement driver hands out range, node and store ids; a descriptor hands out replica ids; the
// oracle hands out timestamps. None is ever used twice.
//
// Invariants:
//
//	I1. Ids of different kinds are different types, so that they cannot be confused.
//	I2. Timestamps are ordered by time: physical milliseconds first, then the counter.
//
// Goroutines and locks: none.
//
// How to test it: `go test ./proto/...`; the formats are pinned by tests beside each package.
//
// Decided in ADR 0003 (messages between nodes).
package proto

// Package clienttest provides an in-memory cluster for tests of code that uses kv/client. Its nodes are real gRPC
// servers on loopback that implement the API documented in proto/vipkv/v1: keys, transactions, streams, conversations,
// watches, consumers, and tokens with their roles. Tests can inject faults and inspect all calls.
//
// It keeps no data on disk and replicates nothing. Reads in the past see the present, nothing expires, and tenants are
// served even after they are suspended or deleted. It checks few limits on sizes. Watches never meet a gap, unless a
// Fault returns one. The test in chaos/suite/conformance compares its answers with those of a real node.
package clienttest

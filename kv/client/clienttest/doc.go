// Package clienttest provides an in-memory cluster for tests of code that uses kv/client. Its nodes are gRPC servers on
// loopback. Behind them runs the code of a real node, so keys, transactions, streams, conversations, annotations, watches,
// consumers, roles and tokens have the same results and limits as in production. Tests can inject faults, inspect all calls,
// and move the clock.
//
// The cluster has one range, keeps nothing on disk, and replicates nothing. It differs from a real one in these ways:
//   - A revocation or a changed role applies to the next call.
//   - Nothing is removed in the background: neither old versions, nor records past their retention, nor deleted tenants.
//   - Calls for quotas, placement, backups, encryption keys and monitoring answer Unimplemented.
//
// The tests in chaos/suite/conformance compare its answers with those of a real node.
package clienttest

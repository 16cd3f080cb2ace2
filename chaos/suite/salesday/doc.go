// Package salesday plays a sales day on real processes. It has only tests; `make sales-day` runs it.
//
// The load of one tenant, the shop, grows tenfold over 240 conversations. Three nodes join. The shop moves to a pool of
// three further nodes, and back. A node is killed for good. The load ends, ranges merge, and the cluster shrinks to
// three nodes. A second tenant works at a steady rate all day. The operator uses only the command line, and the tenants
// use the SDK with its defaults.
//
// The day ends with an overload. Each node is held to a quarter of a core, and a third tenant, the crowd, offers three
// times the measured capacity while some of its users are online. Meanwhile a node is killed, and two others join.
//
// The day passes if every request of the first two tenants was answered, all checkers pass, no engine outside the pool
// has rows of the shop after `tenant place --wait`, and the cluster has reached each state. Under overload, sends must be
// shed and then have no effect, no message may be lost or doubled, `vipkv status` must answer, and only transfers and the
// kill may change leaders. Times and processor time are reported, and not judged.
// docs/internals/benchmarks.md describes the flags and the report.
package salesday

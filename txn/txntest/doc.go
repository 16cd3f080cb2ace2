// Package txntest provides test doubles for package txn: an ordered in-memory Store, an unreplicated Engine that can
// lose proposals and responses, an Oracle and a Sealer. It also provides RunEngine, the conformance suite that every
// txn.Engine must pass.
package txntest

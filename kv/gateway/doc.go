// Package gateway serves clients: it authorises every request and turns it into commands on ranges.
//
// Package admission authenticates callers and limits their resources. To charge a message is to count its bytes towards
// these limits. An admission.Share records the charges of one call. Package route sends each command to the leader of
// its range, where package txn evaluates it. The gateway stores no data.
//
// A request that may span several ranges, such as a Scan, is executed as a plan (route.Plan), which yields one command
// after another. A pipe is a gRPC stream that carries many calls (package pipe). An answer is the response to a call.
// The system range holds the cluster's metadata. The placement driver tracks all stores and ranges, and moves replicas
// between stores.
//
// Gateway serves the KV and Streams services. Watches and Conversations serve theirs, and package admin serves
// administrators.
//
// The word stream has two meanings. In the code that handles calls and pipes, it is a gRPC stream. In the Streams
// service, it is a tenant's append-only sequence of records.
//
// The life of a request:
//  1. The gRPC handler (see NewRegistrar) passes the call's headers to admission.Control.Do.
//  2. wire.receiveSingle charges the request and then reads it. decode checks the whole request against the caller's
//     role (admission.Share.Authorize). For a read, chargeExpected also charges the expected size of the answer.
//  3. The method, such as Gateway.Put, calls execute, which validates the request, adds a request id if a write has
//     none, and passes the command to route.Router.Send.
//  4. wire.SendMsg encodes the answer, which stays charged until it is sent.
//
// For a call that arrives on a pipe, Registrar.servePiped performs steps 1, 2 and 4.
//
// Invariants:
//
//	I1. No message is read before its call is admitted. A command may touch only keys of the caller's tenant (see
//	    checkOwnership). Gateway.barriers also reads and writes the tenant's garbage collection barriers in the system
//	    range, and package conversation the tenant's index, whose intents Gateway.Locks lists.
//	I2. A write takes effect at most once under its request id (package route). execute retries under a new id only if
//	    the gateway generated the old id, and it is certain that no attempt under the old id was executed.
//	I3. If one page of a scan's results spans several ranges, all of them are read at the same timestamp.
//	I4. Reused memory has one owner, who wipes it. A call owns its loan until its answer is encoded, and a pipe owns the
//	    encoding until gRPC has a copy. No cache refers to either.
//	I5. A call of a pipe's sequence takes effect only after the one before it has succeeded (sequence.go).
//
// Goroutines and locks: BatchAppend starts goroutines, and waits for them before it returns. The package has
// no mutexes.
//
// How to test it: `go test ./kv/gateway`; the tests of package kv/node cover the whole path.
//
// Decided in ADR 0015 (request ids), 0019 (admission), 0026 (pipes).
package gateway

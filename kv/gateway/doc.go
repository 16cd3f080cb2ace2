// Package gateway serves clients: it authorises every request and turns it into commands on ranges.
//
// Package admission authenticates callers and limits their resources; to charge a message is to count its bytes towards
// these limits. Package route sends each command to the leader of its range, where package txn evaluates it. The
// gateway stores no data.
//
// The life of a Put: (1) a handler that Admitting has registered enters admission.Control.Do with the call's headers;
// (2) wire.receiveOnly reads the message, which is charged before it is read, and price charges the answer in advance
// if the request is a read; (3) Put makes a command of the request, and execute checks it, gives it a request id if the
// caller sent none, and passes it to route.Router.Send; (4) wire.SendMsg encodes the answer, which is charged until it
// is sent. A call that came on a pipe, together with others, is decoded and encoded by Registrar.piped instead of steps
// (2) and (4).
//
// Invariants:
//
//	I1. No message is read before its call is admitted, and no command is sent with keys of another tenant than the
//	    caller's (allowed), except for the system tenant's record of the caller's barriers (Gateway.barriers).
//	I2. A write takes effect once under its request id (package route). It gets another id only if the gateway had made
//	    the old one and no attempt can have been executed (execute).
//	I3. Pages over several ranges are read at one timestamp (mvcc's plans).
//
// Goroutines and locks: none of its own.
//
// How to test it: `go test ./kv/gateway`; the tests of package kv/node cover the whole path.
//
// Decided in ADR 0015 (request ids), 0019 (admission), 0026 (pipes).
package gateway

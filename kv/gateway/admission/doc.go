// Package admission decides which client calls a node executes, and bounds the memory and connections that callers may
// use. Every method of every protocol enters by the same function, Control.Do, and all limits live here.
//
// Package gateway reads and writes the messages of a protocol. Package txn limits the evaluation of commands, which
// admission does not account for.
//
// The life of a call. (1) Its connection was accepted by Control.Listen, which limits the unauthenticated connections
// of each address. (2) Do authenticates the caller by its credential, before any byte of the message is read. Only a
// credential that is not known in memory has to wait for a look-up. (3) proto/authz says whether the role may call the
// method. (4) The call takes a place: it counts as one of the calls that its party (see below) may have in progress.
// (5) Share.Receive charges the message before it is read, Share.Begin lets large requests of a party take turns,
// Share.Unpack charges the parts of a message before it is decoded, and Share.Answer charges the answer until it is
// sent. (6) Do releases the place and the message's bytes, logs administrative calls, counts the call, and replaces its
// error by the one that the caller may see.
//
// Parties and pools. A party is the unit to which limits apply: a tenant, or an address for calls without a credential.
// A pool is a budget of calls, bytes and connections that parties share. To charge a resource is to count it as held by
// a party until it is released. Tenants, operators and strangers (callers that have not authenticated) have separate
// pools, so tenants cannot keep out an operator or a health check. A party may hold as much of a pool as it leaves free
// for others: one greedy tenant gets half, two get a third each.
//
// Invariants:
//
//	I1. Each charge is released exactly once: that of a request when its call ends, that of an answer when it is sent or
//	    its connection ends.
//	I2. The answer to a write that was executed is always sent: only answers to reads are refused for their size.
//	I3. The resources that callers without a credential hold are limited per address.
//	I4. Callers see the text of an error of package rpcerr, and of one whose code only the gateway uses, such as
//	    Unauthenticated. Other errors come from calls inside the cluster and may contain addresses of nodes: only
//	    operators see their text.
//
// Goroutines and locks: Run watches connections; everything else runs on the callers' goroutines. pool.mu, Control.mu
// and Connection.mu are never held during a call or I/O; Control.mu is taken before Connection.mu.
//
// How to test it: go test ./kv/gateway/...
//
// Decided in ADR 0019 (admission).
package admission

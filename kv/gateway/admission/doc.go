// Package admission decides which client calls a node executes, and bounds the memory and connections that callers may
// use. Every method of every protocol passes through the same function, Control.Do, and all limits live here.
//
// Package gateway reads and writes the messages of a protocol. Package txn separately limits the work of evaluating
// commands.
//
// Terms:
//   - A party is the unit to which limits apply: a tenant or, for unauthenticated callers, a network address.
//   - A pool is a budget of calls, bytes and connections that several parties share. A party's quota is the amount that
//     it may hold.
//   - To charge a resource is to count it as held by a party until it is released.
//   - A slot is a pool's capacity for one call in progress. A Share records all charges of one call.
//   - A caller or connection is anonymous until it has authenticated. An operator is a caller with the admin role.
//   - A pipe is a gRPC stream that carries many calls (see package pipe).
//   - An answer is the response to a call. A large answer is sent in parts.
//   - An object is a nested message or a list element in a request. Decoding allocates memory for each object.
//
// The life of a call:
//  1. The listener from Control.Listen accepts the connection. Run limits the anonymous connections of each address.
//  2. Do authenticates the caller before it reads any byte of the request. Authentication blocks only if the credential
//     is not cached.
//  3. Package authz decides whether the caller's role may call the method.
//  4. The call takes a slot in its party's pool, unless the node is overloaded and sheds it (load.go).
//  5. Share.Receive charges the request before it is read. Share.ChargeDecoding then charges the memory needed to
//     decode it. Share.Authorize waits until the node's limit on running calls has room. A large request does so before
//     it is decoded, and then waits for a turn: only a few large requests of one party run at a time.
//  6. After the call has executed, Share.Answer charges the answer until it is sent.
//  7. Do releases the slot and the request's charge, logs administrative calls, and updates the metrics. It removes
//     internal details from the error that the caller gets.
//
// Tenants, operators and anonymous callers have separate pools, so tenants cannot lock out an operator or a health
// check. A party's quota is dynamic: a charge succeeds only if, after the charge, the pool has at least as much free as
// the party holds. So one greedy tenant gets half of the pool, and two get a third each.
// Within a tenant, the user who holds the most is refused first (users.go).
// Shared pipes, on which each call has its own credential, have a fourth pool for their messages.
//
// Invariants:
//
//	I1. Each charge is released exactly once. A request's charge is released when its call ends. An answer's charge is
//	    released when the answer has been sent or its connection ends.
//	I2. The answer to a write that was executed is always sent: only answers to reads are refused for their size.
//	I3. The resources that callers without a credential hold are limited per address.
//	I4. Errors from calls between nodes may contain node addresses, so only operators see their text. All callers
//	    see the text of rpcerr errors, and of errors that the gateway itself produces, such as Unauthenticated.
//	I5. A stripe (stripe.go) grants only charges that the pool would grant. The pool knows all charges when it refuses one.
//
// Goroutines and locks: Run watches connections, and Share.recheckCredential looks up a pipe's credential in the
// background. Everything else runs on the callers' goroutines. pool.mu, Control.mu and Connection.mu are never held
// during a call or I/O; Control.mu is taken before Connection.mu. While a pool is less than three eighths full, a small call
// takes only the mutex of its stripe, unless it reads a page.
//
// How to test it: go test ./kv/gateway/...
//
// Decided in ADR 0019 (admission) and 0091 (overload).
package admission

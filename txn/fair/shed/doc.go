// Package shed decides which calls of tenants a node starts, queues or refuses, so that it keeps serving its capacity
// when it is offered more. It is PURE: the caller passes the time in, and does the waiting. All times are in seconds.
//
// It sees whole calls, at the node that receives them. So it never stops work that has begun, such as the later steps of a
// commit. Package policy orders the commands of those calls at the leaders.
//
// # Terms
//
//   - The limit is the number of places for running calls. It follows their latency (limit.go). A small call takes one
//     place. Large calls have a limit of their own, and take places by their bytes (large.go).
//   - A lane is the queue of one user, of one connection with pipes, or of all other calls of a tenant.
//   - A tenant's share is its part of the limit, by weight, among the tenants that have calls.
//   - A node is overloaded while its queue stands: from the first call that has waited too long until a second after the
//     last refusal. A wait that the protection of quiet tenants causes does not count (Node.SetGate).
//   - A call is shed if the node refuses it, or if its client gives it up unsent.
//   - A window is the number of calls that a client is advised to have in progress on one connection (window.go).
//
// # The life of a call
//
//  1. Node.Screen refuses it before its request is read, if it is sure to be refused.
//  2. Node.Arrive starts it, queues it or refuses it.
//  3. Node.Advance starts queued calls as room appears, and refuses those whose time is up. The tenant with the fewest
//     running calls for its weight is next, and its lanes take turns.
//  4. Node.End makes room, and passes the call's times to the limit and to its connection's window.
//
// # Invariants
//
//   - I1. A call is refused only before it starts, so a refusal proves that it had no effect.
//   - I2. A burst is not refused for its size: until the node is overloaded, only its deadline ends a call's wait.
//   - I3. A call is refused for the length of its own lane's wait. So those who ask for most are refused first.
//   - I4. Calls that do not end cannot keep others out: each tenant may use half of its share whatever the others hold, and
//     a call stops counting after limit.stallTime.
//   - I5. Latency that a calm node has too, as from distance, does not lower the limit.
//   - I6. A call within its tenant's reserved rate neither waits nor is refused, and no room is kept free for it (precedence.go).
//   - I7. A small call never waits for the place of a large one.
//
// # Ownership and tests
//
// A Node and the Windows of its calls are not safe for concurrent use. go test ./txn/fair/... runs clients against models
// of a node. ADR 0091 has the reasons.
package shed

// Package client is the Go SDK: Go programs import it to use a cluster.
//
//	c, err := client.Open(ctx, client.Options{Endpoints: []string{"127.0.0.1:7400"}, Credential: key})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	_, err = c.Put(ctx, []byte("colour"), []byte("blue"), client.PutOptions{})
//	item, err := c.Get(ctx, []byte("colour"))
//
// The client keeps no data and no transaction state. If the outcome of a write is unknown, the call returns an
// *rpcerr.AmbiguousError.
//
// The life of one call:
//
//  1. A method makes the request and the routing key, and calls Client.do.
//  2. While the cluster is overloaded, the call waits in the gate, which limits the attempts in flight.
//  3. Client.preferred looks the key up in the route cache, or asks KV.Locate on a miss. pool.pick chooses the leader's
//     endpoint, or another one if the leader is unknown or does not answer.
//  4. The first attempt at a write makes its request id from the cluster's time.
//  5. Client.attempt sends the request, with a deadline of its own while there are other endpoints to try.
//     Calls to one node share a stream (package pipe), unless the node is of an earlier version.
//  6. Client.judge decides by the error: give up, try another endpoint, or wait and retry. NotLeader and StaleEpoch
//     also correct the route cache.
//  7. Client.finish makes the caller's error.
//
// The machine's clock may be wrong. The cluster refuses a write with a request id that is ten minutes old or a second
// in the future, so the client makes ids from the cluster's time. The answers of Locate and to writes carry that time,
// and so does the error RequestOutsideWindow. After this error, the client retries with a new id if that is safe (I1).
//
// Errors are those of package rpcerr, wrapped: use errors.As. Not retried: ConditionFailed, StreamConflict, TooLarge,
// Integrity, RequestReused, InvalidArgument, BelowFloor, BelowSafePoint, DiskFull, TenantState,
// RequestOutsideWindow for a request id or a client id that the caller gave, and the status codes Unauthenticated,
// PermissionDenied, NotFound and AlreadyExists. After an unanswered attempt, most of these errors leave the outcome of
// a write unknown, and the call returns an AmbiguousError. rpcerr.Settles decides which errors prove that no attempt
// took effect.
//
// Invariants.
//   - I1. All attempts of one write that may have been executed carry the same request id. The client replaces an id
//     only if it made the id itself, the cluster refused the id's time, and no attempt may have been executed.
//   - I2. After an attempt that may have been executed, the call returns success, an error that proves that no attempt
//     took effect, or an AmbiguousError; never a plain failure.
//   - I3. The credential is sent only over TLS, to a server with a certificate that is valid for the dialled host and
//     signed by the authority that the credential names (or by one of Options.Roots). With Options.Plaintext it is sent
//     only to loopback addresses. The same rules hold for endpoints that a server names.
//   - I4. The route cache is a hint: a wrong route costs a hop, never a wrong answer. Routes do not overlap.
//
// Goroutines and locks. The package starts no goroutine of its own; gRPC and package pipe own those of the connections
// until Client.Close. routeCache.mu, pool.mu and gate.mu are never held across I/O. A Client is safe for concurrent
// use.
//
// How to test it: go test ./kv/client. Package clienttest has an in-memory server that follows the comments in
// proto/vipkv/v1, with fault injection.
//
// Decided in ADR 0014 (TLS for clients), 0015 (request ids), 0026 (pipes).
package client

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
// The client caches routes, but no values. If the outcome of a write is unknown, the call returns an
// *rpcerr.AmbiguousError.
//
// A call consists of one or more attempts, each sent to one endpoint (a node's address). The cluster divides the keys
// into ranges. Each range has several replicas, and one of them is the leader. A route is the client's cached record of
// a range's bounds, leader and replicas. A request id identifies a write, so that the cluster executes it only once, no
// matter how often it is retried. A timestamp is a point in the cluster's time; the version of a value is the timestamp
// at which it was committed. The authority is the cluster's certificate authority, which signs the nodes' TLS
// certificates. A credential (API key) contains the authority's fingerprint.
//
// The life of one call:
//
//  1. A method builds the request, chooses the key to route it by, and calls Client.do.
//  2. Client.endpointsFor looks the key up in the route cache, or, on a miss, asks a node with the RPC Locate.
//     pool.pick chooses the leader's endpoint, or another one if the leader is unknown, not connected or silent.
//  3. If the node's window is full, the call waits in the client (type gate). If its turn does not come in time, it fails
//     unsent, with an error for which rpcerr.IsOverloaded is true.
//  4. For a write, the first attempt generates the request id, which contains the cluster's current time.
//  5. Client.attempt sends the request. If another node could serve it, the attempt has its own, shorter deadline.
//     Calls to one node share a gRPC stream (package pipe), unless the node is too old to support that.
//  6. After an error, Client.handleError decides whether to give up, try another endpoint, or wait and retry. It also
//     corrects the route cache after NotLeader (the leader has changed) and StaleEpoch (the range has changed).
//     A silent endpoint may be a load balancer, so it gets a second connection (type spare). While no call is served,
//     the retries of all calls take turns (type outage).
//  7. Client.finalError builds the error that is returned to the caller.
//
// The cluster refuses a write if the time in its request id is more than ten minutes in the past or more than a second
// in the future. The local clock may be wrong, so the client uses the cluster's time for its ids. Responses to Locate
// and to writes carry that time, and so does the error RequestOutsideWindow. After this error, the client retries with
// a new id if that is safe (I1).
//
// Calls return wrapped errors of package rpcerr; use errors.As to inspect them. The client retries after:
//   - NotLeader, StaleEpoch, Throttled, TailFull, Ambiguous, and KeyUnavailable unless the key was revoked; after an overloaded
//     node's Throttled, only within a budget (type retryBudget),
//   - RequestOutsideWindow, if the client may replace the request id (I1), or must keep one that is only seconds early,
//   - a failed connection or an attempt that timed out,
//   - an internal error of the server or an untrusted certificate, but the third such error ends the call.
//
// Every other error ends the call. If an earlier attempt at the same write got no answer, it may have taken effect, so
// the call returns an AmbiguousError instead. The exception is an error that proves that no attempt took effect: see
// classify for status codes, and rpcerr.ProvesNoEffect for the errors of package rpcerr.
//
// Invariants.
//   - I1. Once an attempt may have been executed, all further attempts of the write use the same request id. Before
//     that, if the cluster rejects the id as too old or too new, the client may replace the id. It never replaces an id
//     that the caller supplied.
//   - I2. After an attempt that may have been executed, the call returns success, an error that proves that no attempt
//     took effect, or an AmbiguousError. It returns no other error.
//   - I3. The credential is sent only over TLS. The server's certificate must be valid for the dialled host, and signed
//     by the authority that the credential names (or by one of Options.Roots). With Options.Plaintext, the credential
//     is sent unencrypted, but only to loopback addresses. The same rules hold for endpoints that the client learns
//     from a server.
//   - I4. The route cache is a hint: a wrong route may cost an extra network hop, but never causes a wrong answer.
//     Routes do not overlap.
//
// Goroutines and locks. The package starts goroutines only for Transaction.Progress, for each call of
// Watch.Subscribe, and to connect or close a link. The goroutines of the connections belong to gRPC and the packages pipe and dial, and end with
// Client.Close. routeCache.mu, pool.mu and gate.mu are never held across I/O, except that pool.mu is held while a
// connection is closed. A Client is safe for concurrent use.
//
// How to test it: go test ./kv/client. Package clienttest runs a node's services in memory, and can inject faults.
//
// Decided in ADR 0014 (TLS for clients), 0015 (request ids), 0026 (pipes), 0091 (overload).
package client

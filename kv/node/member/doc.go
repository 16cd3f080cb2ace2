// Package member makes a store a member of a cluster. It wires together the packages raftstore, txn, placement and
// gateway, which do not import each other. It also connects these packages to their counterparts on the other nodes. A
// node (kv/node) and the simulator (chaos/sim) both run a Member.
//
// Package node adds everything that a real process needs: ports, files, certificates and HTTP. The caller of Open
// provides the connections, the engine, the clocks and the tenants' keys. A Member starts goroutines only through
// Config.Wait, so that the simulator can schedule them.
//
// Terms:
//   - The system range holds the cluster's metadata. Its leader runs two services: the placement driver ("the driver"),
//     which decides where replicas live, and the timestamp oracle ("the oracle").
//   - The gateway (kv/gateway) turns the requests of clients into commands. The router (kv/gateway/route) sends each command to
//     the leader of its range.
//   - A scheduling step, or step, is one change to a range: a split, a leadership transfer, or a change of its
//     replicas.
//   - A peer address is the address at which a node accepts other nodes. The address book (Peers) lists them.
//   - A tenant's safe point is the oldest timestamp at which the tenant can still read. Versions that no such read can
//     see are garbage. A barrier is a timestamp that the tenant sets, and that its safe point does not pass.
//   - The cluster's time is the oracle's clock. Every node keeps an estimate of it (clusterTime).
//   - A plain key is a key of the key-value API, as opposed to a key of a stream, which is an append-only sequence of
//     records. The system tenant owns the keys of the system range.
//
// The life of a command from the gateway:
//
//  1. The router finds the range's leader by asking the placement driver (placementClient.lookup).
//  2. rangeClient.Execute runs the command on this node if it is the leader, and otherwise sends the command to the
//     leader's rangesServer. If the leader does not answer pings, conn.Invoke relays the call through a third node.
//  3. txn.Executor gets a timestamp from this node's oracle if that oracle is active. Otherwise a tso.Batcher asks the
//     placementServer of the node that leads the system range.
//  4. The executor evaluates the command and proposes the result to the raftstore, through the replication adapter.
//
// In addition, each member has three background workers. The reporter sends heartbeats to the driver, and carries out
// the scheduling steps in the answers. The links worker pings the other nodes. The collector removes garbage.
// placementServer starts and stops the oracle and the driver as leadership of the system range changes.
//
// Invariants:
//
//	I1. The placement driver is active only in a term in which this node leads the system range, and all its writes are
//	    evaluated in that same term (localSystemRange.inTerm).
//	I2. After the oracle has taken a timestamp, raftstore must confirm that this node still leads the system range, by a
//	    lease or by a round of messages to a quorum. Only then is the timestamp returned.
//	I3. A change of replicas carries the range epoch for which it was decided.
//	I4. Replication, elections and catching up need neither the placement driver nor a tenant's key. To make that
//	    possible, the addresses of the other nodes are kept in the local store (Peers).
//	I5. A call to another node is relayed at most once, by a third node, and only while the direct connection is lost.
//	    Raft messages and range snapshots are never relayed, so leadership does not depend on relays.
//	I6. A request id contains the time of its creation. For the ids that a member creates, that is the cluster's time
//	    (ClusterMs), or the time of the local wall clock until the placement driver has first answered.
//	I7. After this node becomes leader of the system range, its oracle returns no timestamp until Config.OnElected has
//	    succeeded.
//
// Goroutines: the caller runs the functions that Member.Loops returns. They end with their context. Each step runs in
// its own goroutine with a timeout, and reporter.run waits for them. Locks: Peers.saveMu is held while the address book
// is written, and Peers.mu while Config.OnRemoved runs. No other lock is held across a call or I/O.
//
// How to test it: `go test ./kv/node/member`; `go test ./chaos/sim` runs whole clusters of members. ADR 0008 (timestamps),
// 0009 (the cluster's time) and 0013 (relays) record the decisions.
package member

// Package node runs a member of a cluster (kv/member) as a process: it takes the ports, opens the store, gives the node
// its identity, serves clients, other nodes and HTTP, and stops cleanly.
//
// Package member has the node's work in the cluster, such as executing commands and sending heartbeats. The simulator
// runs that package too, and does not run this one.
//
// The life of a node (Run):
//
//  1. open takes the ports, loads the keyfile and checks the directories.
//  2. identify makes the node a member: settle finds that it is one already, makes a cluster, joins one, or waits for
//     an operator. Then checkIn asks the other members whether they admit this process.
//  3. assemble builds the parts.
//  4. serve runs them until the context ends or the store fails.
//  5. close frees them in the opposite order.
//
// Other nodes call the services Ranges, Placement, Relay and Raft on the peer port, with a member's certificate.
//
// Invariants:
//
//	I1. No record of an existing store changes before the ports are taken and the keyfile has proved to be the right one.
//	I2. Making or joining a cluster writes the store's identity after everything else, and then the node's. A node that
//	    crashed before the first starts over; one that crashed between them only confirms its identity.
//	I3. The client port uses TLS or is on loopback. The private key of its certificate is sealed in the store.
//	I4. A new cluster is made only on an operator's order, and only if the machine has no sign of an earlier membership
//	    (situation.next).
//	I5. For each store, the node exchanges messages only with the process that gate has admitted.
//	I6. After this node becomes leader of the system range, it reads which root key is active before it returns a
//	    timestamp (elected). So no record is sealed with an old root key after the Resealer has passed it.
//
// Goroutines: those of serve's group end with it. The listeners (see door) and the HTTP server start before the group,
// and end when Run returns. No lock is held across a call or I/O.
//
// How to test it: `go test ./kv/node` runs clusters in one process on real files; chaos/proc runs real processes.
//
// Decided in ADR 0014 (TLS for clients), 0016 (identity of nodes), 0022 (a new authority).
package node

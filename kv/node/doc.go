// Package node runs a member of a cluster (kv/node/member) as a process: it listens on the ports, opens the store, gives the
// node its identity, serves clients, other nodes and HTTP, and stops cleanly.
//
// Package member does the node's work in the cluster, such as executing commands and sending heartbeats. The simulator
// (chaos/sim) runs package member without package node.
//
// Terms:
//   - The data directory holds the store. The store's identity is its record of the cluster, node and store ids.
//   - The identity directory holds the node's identity: its private key and member certificate (package identity).
//   - An operator is the person that runs the cluster. An instruction (identity.Instruction) is an operator's request
//     to a node to create or join a cluster.
//   - The keyfile holds the root keys, on which all encryption depends. To seal a value is to encrypt it.
//   - A process is one run of a node, identified by a random boot id. The gate decides which processes of other nodes
//     this node talks to.
//   - The system range holds the cluster's metadata, as keys of the system tenant. Its leader runs the placement driver
//     and the timestamp oracle. The authority is the cluster's certificate authority.
//
// The life of a node (Run):
//
//  1. open listens on the ports, loads the keyfile and checks the directories.
//  2. identify calls becomeMember, which returns once the node is a member. If necessary, becomeMember creates a
//     cluster, joins one, or waits for an instruction. Then awaitAdmission asks the other members whether they
//     admit this process.
//  3. assemble builds the components, such as the raftstore and the gateway.
//  4. serve runs them until the context ends or the store fails.
//  5. close frees them in the opposite order.
//
// Other nodes call the services Ranges, Placement, Relay, Raft and Pipe on the peer port, with a member's certificate.
//
// Invariants:
//
//	I1. No record of an existing store changes before the node has bound its ports and verified the keyfile.
//	I2. Creating or joining a cluster ends with two writes: first the store's identity, then the node's identity. After
//	    a crash before the first write, the node starts over. After a crash between the two, it only has to make the
//	    second write.
//	I3. The client port uses TLS, unless Config.Plaintext is set and the port is on a loopback address. The private key
//	    of the port's certificate is stored sealed.
//	I4. A new cluster is made only on an operator's instruction, and only if no file on the machine shows that the node
//	    has belonged to a cluster before (situation.next).
//	I5. For each store, the node exchanges messages only with the process that the gate has admitted.
//	I6. When this node becomes leader of the system range, it switches to the active root key (onElected) before its
//	    oracle returns any timestamp. Every write needs a timestamp, so the new leader seals no write with an old root
//	    key. Otherwise it could undo the work of tenant.Resealer, which re-encrypts the system tenant's records with the
//	    active key.
//
// Goroutines: serve runs the components in an errgroup and waits for them. The listeners (see portListener) and the
// HTTP server start before the group, and end when Run returns. No lock is held across a call or I/O.
//
// How to test it: `go test ./kv/node` runs clusters in one process on real files; chaos/proc runs real processes.
//
// Decided in ADR 0014 (TLS for clients), 0016 (identity of nodes).
package node

// Package peering lets two nodes verify that they belong to the same cluster before they exchange anything else. They
// use mutual TLS with member certificates. Then each side sends one message that identifies its process.
//
// A member is a node that belongs to the cluster. Its member certificate holds its cluster, node and store ids, and is
// signed by the cluster's certificate authority ("the authority"). The keyfile holds the cluster's root encryption
// keys, and every node has a copy.
//
// A process is one run of a node. It is identified by its boot id, a random number chosen at startup. The generation is
// a counter in the data directory that grows while the node runs, so an old copy of the directory has a lower one. The
// Gate, which package node implements, uses the boot id and the generation to decide which processes to admit. For
// example, it refuses a second process with the identity of a running node.
//
// The caller is the node that opens a connection, and the called node is the node that accepts it. The life of a
// connection:
//  1. Both sides present member certificates (encryption/authority) in a TLS 1.3 handshake.
//  2. The caller checks that the called node's certificate is signed by the authority and names this cluster. If the
//     caller wants a particular node, it also checks the node id.
//  3. The caller sends a Hello, which describes its process and proves that it has the cluster's keyfile.
//  4. The called node checks the proof and the caller's certificate, and asks its Gate to admit the process. It answers
//     with a Welcome, which proves that it has the keyfile too, and describes its process or gives a refusal's reason.
//  5. The caller checks that proof, and asks its own Gate to admit the called process. Only then does gRPC take over
//     the connection.
//
// A joining node has no member certificate, and presents a self-signed one. It needs the keyfile and a join token (see
// Token), which contains the authority's fingerprint. The joining node checks the called node's certificates against
// that fingerprint, sends its request and the token in the Hello, and gets its member certificate in the Welcome. Then
// the connection ends. So a caller without a member certificate never reaches gRPC, and can only send one message of up
// to HelloBytesMax bytes. Config.JoinsMax bounds the concurrent join requests, and handshakesMax bounds the concurrent
// handshakes from one address.
//
// Invariants:
//
//	I1. The called node checks the caller's certificate before it acts on the Hello. The exception is a join request: it
//	    goes to Config.Join, which checks the token.
//	I2. A caller checks the certificate of the called node before it sends the Hello, which may contain a token.
//	I3. A connection belongs to one process as long as it lasts. PeerOf returns that process.
//	I4. Kin hears only of nodes that have proved both a certificate of the authority and the keyfile.
//
// How to test it: go test ./kv/node/peering.
//
// Decided in ADR 0016 (identity of nodes).
package peering

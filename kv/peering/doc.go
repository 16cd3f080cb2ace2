// Package peering lets two nodes verify that they belong to the same cluster before they exchange anything else. They
// use mutual TLS with member certificates, and then one message each way that identifies the sending process.
//
// The Gate, which package node implements, decides which processes are admitted.
//
// The life of a connection. (1) TLS 1.3; both sides present member certificates (encryption/authority). (2) The caller
// checks the certificate of the called node: authority, cluster, and the node id if it calls a particular node. (3) It
// sends a Hello that identifies its process: a random id of this start, and the generation of its data directory. (4)
// The called node checks the caller's certificate, asks its Gate about the process, and answers with a Welcome: its own
// process, or the reason for a refusal. (5) The caller asks its own Gate about that process. Only then gRPC begins.
//
// A joining node has no certificate. It checks the authority by the fingerprint in its join token, sends its request in
// the Hello and gets its certificate in the Welcome. Then the connection ends. So a caller without a certificate never
// reaches gRPC, and can only send one message of HelloBytesMax; at most StrangersMax of them are served at a time.
//
// Invariants:
//
//	I1. Nothing that a caller sends is acted on before its certificate was checked. The exception is a join request: it
//	    goes to Config.Join, which checks the token.
//	I2. A caller sends nothing about itself, and no token, before it has checked the certificate of the called node.
//	I3. A connection belongs to one process as long as it lasts. PeerOf returns that process.
//
// How to test it: go test ./kv/peering.
//
// Decided in ADR 0016 (identity of nodes).
package peering

// Package succession keeps a cluster's lineage, and keeps a cluster from serving beside the one that was recovered from it.
//
// It is no lease: nodes of the old cluster serve until they meet a node of the new one.
//
// The life of a recovery:
//  1. Found saves the step on each founding store, because the system range of stopped replicas cannot be written.
//  2. Lineage.Run copies it to the system range once the gate version.Succession is open, and from there to later nodes.
//  3. A lost node returns. It calls its former peers, and Guard.Run of the new nodes calls its last known address.
//  4. In that handshake the new node says that it supersedes the old one (Guard.Kinship). The old node marks its identity
//     directory and stops serving (Guard.Meet). It goes on answering handshakes, so the new cluster's status lists it.
//
// Invariants:
//
//	I1. Only a chain of recoveries supersedes. A copy stops nobody, and neither does a recovery of that copy stop the source.
//	I2. A cluster in which all survivors have run on is stopped only by a successor at the address of one of its members.
//	    Such a recovery was made from copies, and may be a drill.
//	I3. A handshake needs only the store's own record, so it works without a quorum.
//
// How to test it: go test ./chaos/bubble -run Succession.
//
// Decided in ADR 0090 (the lineage of clusters).
package succession

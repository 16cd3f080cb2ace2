// Package transport sends raft's messages and range snapshots between stores over gRPC.
//
// It may drop messages, as any network does; raft, in package replica, sends them again. A peer is a store to which
// this store sends messages. Config.Dial provides the connection to a peer.
//
// The life of a message:
//
//  1. Send puts the message into the queue of its peer, or drops it if the queue is full.
//  2. peer.batch takes all queued messages, up to Config.BatchBytes.
//  3. peer.stream sends the batch on the peer's gRPC stream.
//  4. If the stream breaks, peer.drain drops the queued messages, and peer.run opens a new stream after a pause.
//
// A range snapshot has a stream of its own (Transport.Snapshot).
//
// Invariants:
//
//	I1. Send never blocks, so a slow peer never stalls the caller.
//	I2. The queue of a peer is bounded in messages and in bytes.
//	I3. Messages from one store to another arrive in the order of Send as long as the stream does not break. Only the
//	    heartbeats between stores (package support) may overtake other messages.
//
// Goroutines and locks: each peer has one goroutine, which Run owns and waits for. Transport.mu guards the map of
// peers.
//
// How to test it: `go test ./raftstore/transport`.
package transport

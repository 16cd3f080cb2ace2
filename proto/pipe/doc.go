// Package pipe carries many unary calls on one gRPC stream, called a pipe. All calls that are waiting to be sent share
// one message. That costs client and server a fraction of what a stream for each call costs. Conn is the client's side,
// Server the server's. Nodes also send commands and requests for timestamps to each other on pipes (NewPeer).
//
// It is not a protocol of its own: connections, TLS, keepalive and flow control are gRPC's, and the messages are those
// of the service Pipe in proto/vipkv/v1/pipe.proto. It does not retry, and it decides nothing about a call: a Handler
// does, so a call has the same rights and limits on a pipe as without one.
//
// The life of a call:
//
//  1. Conn.Invoke passes the call to the pipe of its credential. While no pipe is open, the call goes as an ordinary
//     unary call, and a goroutine opens a pipe for the next ones. If the server has no pipes, all calls stay unary.
//  2. line.write sends all calls that wait, in one message.
//  3. served.start begins each call on a goroutine of its own; only Gets share one (see get). It waits a moment until
//     the handlers have charged the requests, that is, counted their bytes against the server's memory limits.
//  4. served.write sends all answers that wait, in one message. Large answers go in parts, between other answers.
//  5. line.receive wakes the callers.
//
// A call carries the time until its deadline. If its caller cancels it, the client tells the server. The server asks
// clients to end their pipes when it stops (Drain), and when a pipe had no call for a minute. Calls in progress get
// their answers.
//
// Invariants:
//   - I1. The client never resends a call that may have reached the server. When the pipe breaks, the outcome of such a
//     call is unknown, and its error has the code Unavailable.
//   - I2. Each call that the server has begun gets exactly one complete answer, unless the pipe breaks.
//   - I3. A client counts a call as in progress at least as long as the server does. So a client that keeps to callsMax
//     never exceeds the server's limit.
//   - I4. All calls on a pipe have the same credential.
//   - I5. The server reads no further calls while aheadMax answers wait to be sent. So a client that reads no answers
//     cannot make the server queue refusals without bound. The Handler limits the calls that it admits.
//   - I6. A call does not wait for others, except for a moment until their requests are charged. A Get also
//     waits for earlier Gets of its message while they are answered from memory.
//
// Goroutines and locks. Each pipe has two goroutines on each side; those of a Conn end with Close, those of a server
// with their stream. Idle workers end with Drain. No lock is held across I/O or a handler.
//
// How to test it: go test ./proto/pipe. ADR 0026 compares pipes with other protocols.
package pipe

// Package pipe carries many unary calls on one gRPC stream, called a pipe. All calls that are waiting to be sent share
// one message. This is much cheaper for both sides than opening a stream for each call. Clients use a Conn, and servers
// use a Server. Inside the package, a clientPipe and a serverPipe are the two ends of one pipe. Nodes also use pipes to
// send each other commands and timestamp requests (NewPeer).
//
// Connections, TLS, keepalive and flow control are left to gRPC. The messages are defined in proto/vipkv/v1/pipe.proto.
// The package does not retry, authorise or admit calls. The server passes each call to a Handler, which applies the
// same permissions and limits as for an ordinary call. An answer is a call's response or its error. To charge a request
// or an answer means to count its bytes against the Handler's memory limits.
//
// The life of a call:
//
//  1. Conn.Invoke passes the call to the pipe for the call's credential. While no pipe is open, the call is sent as an
//     ordinary unary call, and a goroutine opens a pipe for later calls. If the server does not support pipes, all
//     calls stay unary. A connection with more than pipesMax credentials opens one shared pipe for all of them.
//  2. clientPipe.write sends all queued calls in one message.
//  3. serverPipe.startCalls runs each call on its own goroutine, except that reads with a timeout share a goroutine
//     (readCall). After each backlogMax calls, the pipe waits briefly for the handlers to charge their requests.
//  4. serverPipe.write sends all queued answers in one message. A large answer is split into parts, which are
//     interleaved with other answers.
//  5. clientPipe.receive wakes the callers.
//
// An overloaded server refuses calls before step 3 (Server.Refuse), and tells the client how many it should have in
// progress (Conn.Window).
//
// A call carries its timeout: the time that remains until its deadline. If the caller cancels a call, the client sends
// a cancellation. The server asks clients to end their pipes when it stops (Drain), and when a pipe has been idle for a
// minute. Calls in progress still get their answers.
//
// Invariants:
//   - I1. The client never resends a call that may have reached the server. When the pipe breaks, the outcome of such a
//     call is unknown, and its error has the code Unavailable.
//   - I2. Each call that the server has begun gets exactly one complete answer, unless the pipe breaks.
//   - I3. A client counts a call as in progress at least as long as the server does. callsMax limits the calls in
//     progress on one pipe. If the client's count stays within this limit, so does the server's count.
//   - I4. All calls on a pipe have the same credential, except on a shared pipe. There each call runs under its own
//     credential, and never under that of the pipe. Shared pipes have their own RPC, so that a server which knows
//     nothing of them refuses the pipe instead of ignoring the calls' credentials.
//   - I5. The server reads no further calls while backlogMax answers wait to be sent. So a client that reads no answers
//     cannot make the server's queue of answers grow without bound. The Handler's limits alone would not ensure this,
//     because a call that the Handler refuses also gets an answer. Between nodes (NewPeerServer) and on shared pipes,
//     only callsMax bounds the waiting answers.
//   - I6. A slow call does not block other calls. A call waits only for earlier requests to be charged, and for room
//     in the backlog (I5). A read also waits for the earlier reads of its message, but only while they run without
//     blocking.
//   - I7. A call's timeout keeps running while the server delays the call's message or an earlier message. If the
//     timeout has passed before the call begins, the call is not executed and gets the code DeadlineExceeded. The
//     clocks of client and server need not agree: the client reports the interval between its messages, and from these
//     intervals the server estimates when a message was sent (sendTime). The estimate errs on the late side, so a call
//     does not expire before its caller's deadline. Time in the network is not counted, but a pause of the server's
//     process is (pauses). A call may expire early only if the client's clock has stopped too.
//
// Goroutines and locks. Each pipe has two goroutines on each side. The client's goroutines exit by the time Conn.Close
// returns, and the server's goroutines exit when the stream ends. Handlers run on reused worker goroutines; the idle
// ones exit when Drain is called. No lock is held across I/O or a handler.
//
// How to test it: go test ./proto/pipe. ADR 0026 compares pipes with other protocols.
package pipe

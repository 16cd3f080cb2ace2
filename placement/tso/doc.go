// Package tso is the timestamp oracle. It hands out timestamps that always increase, across crashes and changes of
// leader. It also keeps the cluster's time, which no single node's clock can move.
//
// The oracle serves on the node that leads the system range. It saves one record, an upper bound, through a Saver,
// which refuses writes of a node that no longer leads; package kv/member implements it with the system range. The
// oracle never reads a wall clock: nodes report theirs. An incarnation is one run of the oracle, from Start to Stop; a
// number called its generation identifies it. A block is a run of consecutive timestamps. A full stop means that all
// nodes were down at the same time.
//
// The life of one request: (1) a caller waits in Batcher.Timestamps; (2) one of Batcher's loops takes all waiting
// requests and makes one call to the node that leads the system range; (3) Oracle.Timestamps takes a block from
// Core.Take, confirms that this node still leads (Config.Confirm), and answers; (4) when the block does not fit below
// the saved bound, the request waits for Oracle.Run, which saves a higher bound ahead of need (Core.Extend,
// Saver.SaveBound, Core.Saved).
//
// How the cluster's time is kept: (1) every heartbeat brings a Reading of its node's clocks (Oracle.Hear); (2) a new
// oracle continues from the time that its node remembers (timekeeper.begin); (3) Oracle.Run steers the Clock towards
// the readings (timekeeper.look); (4) answers to heartbeats carry Oracle.Time, which each node remembers. After a full
// stop no node remembers a time. Then the time begins near the saved bound and jumps forward to the clocks of a
// majority.
//
// Invariants:
//
//	I1. Every timestamp handed out has a physical part below a bound whose save was acknowledged.
//	I2. An incarnation starts above the bound that it loaded, and serves only after its own first bound was saved.
//	I3. Within an incarnation every block lies above all earlier ones. Right after a failover the time may be below the
//	    old bound; timestamps stay above it.
//	I4. The outcome of a load or save counts only for the incarnation that started it: each carries its generation. A
//	    late outcome of an older incarnation changes nothing.
//	I5. A block is handed out only after this node is known to have led the system range, in the oracle's term, at a
//	    moment after the block was taken. Otherwise the block is discarded.
//	I6. (Batcher) A timestamp never goes to a request that arrived after the call was sent. Nothing is cached.
//	I7. While a minority of the members' clocks is wrong, the time stays within the span of the correct ones. Without
//	    readings from a majority it advances by elapsed time alone.
//	I8. In a second of elapsed time the Clock gains 0.9 to 1.1 seconds. It never goes back. It jumps forward only after
//	    a full stop and by an operator's order (Oracle.Correct).
//	I9. Nodes never remember a time that may still jump (Oracle.Time, certain).
//
// Correctness across leaders rests on the Saver: a save of an older term must not take effect after a load of a newer
// term has answered. Of two saves of one term the one with the greater `at` must win, even when the other one is
// applied later. A versioned store that writes the record at version `at` gives the second property for free.
//
// Goroutines and locks: Core, Clock and timekeeper have neither; a simulator drives them directly. Oracle.mu guards
// them and is never held across Saver or Confirm calls. Oracle.Run is one loop that extends the bound and follows the
// clocks. Batcher.mu guards the queue; Batcher.Run owns the loops that fetch.
//
// How to test it: `go test -race ./placement/tso`. TestLeadersInSequence and TestWrongClocksDoNotMoveTheTime check the
// main properties. ADR 0008 and 0012 record the decisions.
package tso

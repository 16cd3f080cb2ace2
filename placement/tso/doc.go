// Package tso is the timestamp oracle. It hands out timestamps that always increase, across crashes and changes of
// leader. It also keeps the cluster's time: a clock that follows the majority of the nodes' wall clocks, so that a
// single wrong clock does not affect it.
//
// The oracle runs on the node that leads the system range, which holds the cluster's metadata. It saves one record, the
// bound, which is an upper limit on all timestamps handed out. It saves the bound through a Saver, which refuses writes
// of a node that no longer leads. Package kv/node/member implements the Saver with the system range. The oracle never reads
// a wall clock: the nodes report their wall clocks to it.
//
// A timestamp consists of a physical part, in milliseconds since 1970, and a logical counter. An incarnation is one run
// of the oracle, from Start to Stop; a number called its generation identifies it. A block is a run of consecutive
// timestamps. The window is the distance by which a new bound lies ahead of the cluster's time (Config.WindowMs). The
// members are the nodes whose clocks determine the cluster's time. A full stop means that all nodes were down at the
// same time.
//
// The life of one request:
//
//  1. A caller waits in Batcher.Timestamps.
//  2. One of the Batcher's loops collects the waiting requests into one call to the leader of the system range. Two
//     calls are in flight at most, or 18 if the oracle is far (far.go).
//  3. Oracle.Timestamps takes a block from Core.Take, confirms that this node still leads (Config.Confirm), and
//     responds.
//  4. If the block does not fit below the saved bound, the request waits for Oracle.Run to save a higher bound
//     (Core.Extend, Saver.SaveBound, Core.Saved). Run normally does so in advance.
//
// How the cluster's time is kept:
//
//  1. Every heartbeat carries a Reading of its node's clocks (Oracle.AddReading).
//  2. Oracle.Run steers the Clock towards the readings (timekeeper.steer).
//  3. Heartbeat responses carry Oracle.Time, which each node keeps in memory.
//  4. A new oracle continues from the time that its node remembers (timekeeper.startTime).
//
// An oracle may start on a node that remembers no time, as after that node's restart or a full stop. The cluster's time
// then starts near the saved bound, and jumps forward once a majority of the nodes have reported their clocks. While
// the time may still jump, it is called uncertain.
//
// If most clocks were ahead, the time stays ahead for long, because timestamps cannot go back. The oracle therefore keeps a
// second Clock, the calendar, for comparisons with dates from outside. The time's lead over it is saved with the bound,
// and so is the date at which the lead last grew.
//
// Invariants:
//
//	I1. The physical part of every timestamp handed out is below a bound that has been saved successfully.
//	I2. An incarnation starts above the bound that it loaded, and serves only after its own first bound was saved.
//	I3. Within an incarnation every block lies above all earlier ones. Right after a failover the cluster's time may
//	    be below the previous incarnation's bound, but timestamps are still above that bound.
//	I4. The result of a load or save of the bound is used only by the incarnation that began the operation. A result
//	    that arrives after its incarnation has ended changes nothing.
//	I5. A block is handed out only if this node confirms, after taking the block, that it still leads the system range
//	    in the oracle's term. Otherwise the block is discarded.
//	I6. (Batcher) A request gets its timestamps from a call to the oracle that was sent after the request arrived.
//	    Nothing is cached.
//	I7. As long as only a minority of the nodes have wrong clocks, the cluster's time stays between the earliest and
//	    the latest correct clock. Without readings from a majority, it advances at the rate of the monotonic clock.
//	I8. The Clock advances by 0.9 to 1.1 seconds per elapsed second, and never goes back. It jumps forward only while the
//	    time is uncertain, or at an administrator's request (Oracle.Correct).
//	I9. Nodes never remember an uncertain time (see Oracle.Time).
//	I10. The calendar is never ahead of the time. Only an administrator's request parts the two, so clocks that are
//	    behind revive no expired token.
//	I11. An incarnation on a node that remembers no time saves a new start (package starts) with its first bound. So no
//	    timestamp is handed out twice under one start, even if the disks were rolled back.
//
// Correctness across leaders also depends on the contract of Saver.
//
// Goroutines and locks: Core, Clock and timekeeper have no goroutines or locks; a simulator drives them directly.
// Oracle.mu guards them and is never held across Saver or Confirm calls. Oracle.Run is one loop that extends the bound
// and follows the clocks. Batcher.mu guards the queue; Batcher.Run owns the loops that call the oracle.
//
// How to test it: `go test -race ./placement/tso`. TestLeadersInSequence and TestWrongClocksDoNotMoveTheTime check the
// main properties. ADR 0008 and 0009 record the decisions.
package tso

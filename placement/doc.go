// Package placement is the placement driver. It knows the nodes, stores and ranges of a cluster, hands out ids, answers
// which range holds a key, and moves replicas and leaders as package schedule decides.
//
// Its state is in the system range, behind State, and it is active only on the node that leads that range. An
// activation is the driver's state during one term of that leadership. While no driver is active, ranges still
// replicate and elect leaders (package raftstore), but get no new replicas. The timestamp oracle is package tso; the
// node starts and stops it together with the driver.
//
// The life of one decision: (1) the node becomes leader of the system range and calls Driver.Activate, which loads the
// records; (2) every store sends a heartbeat twice a second with the changes of the ranges that it leads (Heartbeat,
// activation.report): newer descriptors go into the range map, and Flush saves them later; (3) Tick sets the state of
// each store by the time of its last heartbeat, and schedule.Planner decides; (4) the answers to heartbeats of a
// range's leader carry the current step of the planned change until the reported epoch shows that the step is done.
//
// Invariants:
//
//	I1. Results of Join and AllocateIDs are saved before they are returned, under the term of the activation. No id is
//	    ever handed out twice.
//	I2. A range's report counts only if neither its term nor its epoch is older than the known ones. In the range map no
//	    two ranges overlap; the newer version wins.
//	I3. A replica is declared gone only if a known descriptor lacks it and has a next replica id above its id. Replica
//	    ids are never reused, so even an old descriptor proves it.
//	I4. A store is lost only after LostAfter without a heartbeat, or after the longer time that an operator gave with
//	    Drain. The time counts from the activation at the earliest, and excludes pauses of the driver itself.
//	I5. A range is scheduled only after its leader reported to this activation.
//	I6. Every State call carries the term of its activation. One call writes at a time, so records never go back.
//	I7. A node is removed only while it is silent and its store holds no replica, so a removal takes no replica from a
//	    range. The record of a removed node stays forever.
//	I8. A range is reported as without quorum only when no leader reports it and the stores of its voters have had the
//	    time to report to this activation.
//
// Goroutines and locks: Driver.mu guards the activation and is never held across State calls. Driver.writing, a channel
// of capacity 1, admits one writer to State. Driver.Run owns two loops: ticks and flushes. All times come from
// Config.NowMs.
//
// How to test it: `go test -race ./placement/...`; call Tick and Flush directly with a fake clock, as TestCluster does.
//
// Decided in ADR 0006 (two stores), 0016 (identity of nodes).
package placement

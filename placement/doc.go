// Package placement is the placement driver. It keeps track of the nodes, stores and ranges of a cluster. It hands out
// ids, looks up the range that holds a key, and moves replicas and leaders as package schedule decides.
//
// The system range holds the cluster's own metadata. The driver stores its records there, through the State interface.
// The driver is active only on the node that leads the system range. An activation is the driver's state during one
// term of that leadership. While no driver is active, ranges still replicate and elect leaders (package raftstore), but
// get no new replicas. The timestamp oracle is package tso; the node starts and stops it together with the driver.
//
// A member is a node of the cluster, together with its single store. A store is silent while it sends no heartbeats. It
// is live while its heartbeats arrive, unreachable after a short silence, and lost after a long one. The replicas of a
// lost store are replaced. A draining store gives up its leaders and gets no new replicas.
//
// A range's descriptor lists its span and replicas. The descriptor's epoch consists of two counters: version grows with
// each split, and conf grows with each change of the replicas. The range map holds the newest known descriptor of each
// range. The planner (schedule.Planner) decides on changes to ranges. A planned change is called an operator, and
// consists of steps.
//
// The life of one decision:
//
//  1. The node becomes leader of the system range and calls Driver.Activate, which loads the records.
//  2. Twice a second, every store sends a heartbeat that reports changes to the ranges that it leads (Heartbeat,
//     activation.applyReport). Newer descriptors go into the range map, and Flush saves them later.
//  3. Tick updates the state of each store from the time of its last heartbeat, and runs schedule.Planner.
//  4. The current step of a planned change is sent to the range's leader in every heartbeat response, until the
//     leader's report shows that the step is done.
//
// Invariants:
//
//	I1. Join and AllocateIDs return a result only after it has been saved in the term of the activation. No id is ever
//	    handed out twice.
//	I2. A leader's report of a range is accepted only if its term and epoch are at least as new as those already known.
//	    In the range map no two ranges overlap; of two overlapping descriptors, the map keeps the one with the higher
//	    epoch version.
//	I3. The driver reports a replica as removed only if a descriptor of its range proves the removal: the replica's id
//	    is below the descriptor's NextReplicaId, so the replica was added earlier, but the descriptor does not list it.
//	    Replica ids are never reused, so even a stale descriptor is a valid proof.
//	I4. A store is lost only after it has sent no heartbeat for LostAfter, or for the longer time that an administrator
//	    passed to Drain. The silence is measured from the activation at the earliest, and excludes pauses of the driver
//	    itself.
//	I5. Changes to a range are planned only after its leader has reported to this activation.
//	I6. Every State call carries the term of its activation. Saves run one at a time, so an older record never
//	    overwrites a newer one.
//	I7. A node is removed only while it is silent and its store holds no replica, so a removal takes no replica from a
//	    range. The record of a removed node stays forever.
//	I8. A range counts as having lost its quorum only if no leader reports it and too few of its voters are on live
//	    stores. A new activation first gives each store time to send a heartbeat.
//	I9. The cluster's version rises only after FinishUpgrade, and only when every member that was not removed has
//	    reported a data directory of that format. Nodes learn of a version, a target or a setting only once it is saved.
//	I10. The planner follows a tenant's policy only once it is saved. A pool's label reserves a node only if no member
//	    had that value when the cluster began to know pools, so an upgrade moves no replica.
//	I11. A node is in good standing only if all its voters count towards their quorums. Of two running nodes that do not
//	    reach each other, at most one is in good standing.
//
// Goroutines and locks: Driver.mu guards the activation and is never held across State calls. Driver.saveToken, a
// channel of capacity 1, lets only one goroutine at a time call State.Save. Driver.Run owns two loops: ticks and
// flushes. All times come from Config.NowMs.
//
// How to test it: `go test -race ./placement/...`; call Tick and Flush directly with a fake clock, as TestCluster does.
//
// Decided in ADR 0006 (two stores), 0016 (identity of nodes), 0047 (cluster versions).
package placement

// Package schedule decides where replicas and leaders should be. It is a state machine: each tick maps the state of the
// cluster to operators. An operator is a sequence of steps that changes the placement of one range. The package is
// deterministic and pure: no clock, no locks, no I/O, and no output depends on the order of a map.
//
// Package placement collects the state of the cluster and sends the steps to leaders. Stores split ranges by size by
// themselves (package raftstore).
//
// A store is live, unreachable or lost, depending on how long ago it last sent a heartbeat (StoreState). A draining
// store is one that should give up its leaders. Voters are replaced through a Raft joint configuration, whose old half
// and new half are the sets of voters before and after the change. A joint step enters such a configuration, and so
// promotes and removes several voters at once. A removed voter stays as a learner until a later repair removes the
// replica. A lost voter is a voter on a lost store. "The driver" means the placement driver (package placement).
//
// The life of one decision:
//
//  1. Planner.Tick gets the cluster, and advances, finishes or cancels the running operators (advance).
//  2. It repairs ranges in order of urgency (repair, triage). A repair ends an unfinished joint configuration, replaces
//     missing and lost replicas, removes surplus ones, or brings a range in line with its Policy (planRepair).
//  3. It moves leaders off draining stores (drainLeaders), and voters out of failure domains that they need not
//     share (respread).
//  4. Within each pool, it splits and moves ranges by load (balanceLoad), gives the ranges of a small tenant one leader
//     (gather), places the empty ranges of loads (scatter), and then balances leaders,
//     free space, replicas and bytes (balance, balanceGroups).
//  5. Planner.Step returns the request that a range's leader should carry out now. It returns the same request until
//     the leader's report shows that the step is done. Steps are idempotent, so resending is safe.
//
// The number of replicas is Config.Replicas, three by default, unless the range's tenant has a policy.
// On fewer than three stores, a range has one voter: two
// voters would be less available, because the range would stop when either of them is lost. A second store gets a
// learner, which holds a copy of the data but does not vote. When a third store joins, it gets a learner too, and both
// learners become voters in one joint step. If a range loses one of three voters and no replacement is available, the
// lost voter stays in the configuration. Removing it would gain nothing, because a quorum would still need both of the
// others.
//
// Invariants:
//
//	I1. A joint configuration is entered only while live voters are a majority of the old half and of the new half.
//	I2. A learner is promoted only when it is active, has acknowledged the range's data, is not receiving a range
//	    snapshot, and is close to the leader's applied index.
//	I3. A lost voter is removed in the same joint step in which its replacement becomes a voter, never before.
//	I4. Every step carries the epoch of the descriptor that the decision was based on.
//	I5. A range has at most one operator. It is cancelled when the range is split, or when its replicas are
//	    changed by a request that is not one of the operator's steps.
//	I6. Balancing moves a leader or replica only if the counts of leaders or replicas on two stores differ by more than
//	    the tolerance (see Config.LeaderTolerance). The counts include the effects of running operators. So a balanced
//	    cluster stays unchanged.
//	I7. When a range needs a change that cannot be made now, Planner.Note says why.
//	I8. A new replica goes only to a store that the range's policy admits. A voter on another store is replaced, and
//	    stays while there is no replacement.
//	I9. Balancing by numbers or bytes moves no range that is Hot, that a load fills, or that an administrator has just moved.
//	I10. A range's voters come to share as few failure domains as its policy and the available stores allow. No move
//	    for balance, load or a merge makes them share more.
//	I11. The ranges of a small tenant form a group, whose leaders are gathered on one store and move together. Balancing
//	    divides a group only beyond the limits up to which it is gathered. A group that was divided by load or by an
//	    administrator is not gathered for holdTicks. A division by load may end earlier, but not twice in a row (divided.go).
//
// Goroutines and locks: none; the caller serialises calls.
//
// How to test it: `go test ./placement/schedule`. testdata/ holds scripted scenarios; TestAnyClusterConverges checks
// the main property.
//
// Decided in ADR 0006 (two stores), 0011 (slow disks), 0077 (gathering).
package schedule

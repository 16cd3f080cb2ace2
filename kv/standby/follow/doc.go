// Package follow keeps the rows of a cluster's standbys equal to those of their primaries.
//
// It decides no roles, copies no records of tenants, and does not know how the other cluster is reached.
//
// The life of a standby:
//  1. job.firstCopy stores the position at which the primary's journal begins, and copies the stored rows in several spans at
//     once, with rounds in between. Each page is from another moment. They are consistent once the rounds have passed the last.
//  2. job.round pulls the entries after the position, stages them, and records them as received. Then it applies their net
//     effect, and records them as applied. Tenants of one Lane with nearly the same position share a round.
//  3. Follower.trim deletes the applied entries on both sides.
//  4. Follower.Open applies what is received, and ends the following.
//
// Invariants:
//
//	I1. All entries between a tenant's applied and received positions are staged, and no later one has been applied. So a
//	    standby can always reach a consistent state without its primary.
//	I2. All positions lie in one record, which is replaced on the condition of its version. Each change of a standby carries a
//	    step: a timestamp that was taken before such a replacement. Ranges refuse falling steps. So neither a delayed command nor
//	    a follower on another node can undo later work.
//	I3. A tenant belongs to at most one job.
//
// Run owns the goroutines of its jobs. The other methods run a job on the caller's goroutine. Follower.mu is never held across I/O.
//
// To test: go test ./kv/standby/follow ./chaos/suite/standby. Decided in ADR 0095.
package follow

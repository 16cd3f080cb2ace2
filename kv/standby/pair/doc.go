// Package pair decides which of two clusters serves each paired tenant, and implements the service Standby. It moves no
// rows (packages journal and follow), and stores roles through package tenant.
//
// Each cluster has a PairRecord for the tenant. The node that leads the system range has the runner, to which the other
// nodes forward commands. Twice a second, runner.exchange fetches the peer's records, draws the conclusions in react, and
// copies changed credentials and keys. A command only stores a first step, so the next runner completes it after a crash.
//
// The life of a switch from east to west:
//
//  1. West checks keys, placement and clocks, catches up, and calls Link.Yield.
//  2. East stores YIELDING, as a standby of the next generation. Its ranges and nodes confirm that. It takes a timestamp,
//     and stores it with YIELDED (runner.yield).
//  3. West sees that, applies the journal up to the timestamp, and stores OPENING (runner.takeOver).
//  4. West waits until its oracle has passed the timestamp, and becomes the primary (runner.open).
//  5. East sees that, and follows.
//
// A promotion goes through PROMOTING, RESTAMPING and PROMOTED without the peer, which is superseded when it sees them.
//
// Invariants:
//
//	I1. Without a promotion, at most one cluster serves a tenant. Its generation never falls.
//	I2. A conclusion is stored only if the tenant's record is still the one from before the peer was asked. So no late
//	    answer undoes a later step.
//	I3. A standby stores no round before the records that its primary had at the round's end, except surplus credentials.
//	I4. After a full stop, a primary serves only once the peer has answered, or an operator has resumed it.
//	I5. The peer reads and changes only tenants that an operator of this cluster has added, or that came from the peer.
//	I6. A copy is deleted only after the peer has confirmed that it serves the tenant or has shredded it, or by force.
//	I7. While a tenant's bound on the lag is enforced, no node admits a write later than that after the standby's position.
//	I8. The status calls a tenant promotable only if a promotion would let it serve within seconds.
//
// Service.Run owns all goroutines. A turn may be held across calls, a mutex never.
//
// To test: go test ./chaos/suite/standby/pairs.
package pair

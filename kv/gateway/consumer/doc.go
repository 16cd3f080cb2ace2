// Package consumer keeps the list of each tenant's durable consumers, and holds their history. It authorises nothing;
// package gateway does that.
//
// A consumer's position is an ordinary key of the tenant, the cursor, which the consumer commits together with its
// effects. The cluster learns of a cursor only by Registry.Register, which stores a hold in the tenant's record of
// barriers (internalpb.ConsumerHold). A tenant without consumers has no such entry, and costs nothing. Garbage
// collection honours the holds, and ends them when they are too old or fill the tenant's quota.
//
// The life of a hold:
//
//  1. Registry.Register sets it at the consumer's position. A new consumer gets its first token from that call, so
//     the hold precedes its first read.
//  2. Registry.Run, on the node that leads the system range, reads each cursor about once a minute. It moves the hold
//     forward, and computes the metrics.
//  3. When the cursor is gone, Registry.Run releases the hold.
//
// Invariants:
//
//	I1. A hold moves only to a position that was saved in the cursor. If Run is late or fails, more history is kept,
//	    never less. So nobody has to run during an outage.
//	I2. A hold whose cursor does not exist yet stays for a grace period, in which its consumer saves the first token.
//	I3. Only the cursors in the list can be saved at a full quota, and the list is bounded.
//	I4. Run changes a hold only if it is still the one that Run has read. So it undoes no registration and no release.
//
// Each tenant has one request to the system range in flight from a node, which carries all its waiting registrations.
// Registry.mu is never held across I/O.
//
// To test: go test ./chaos/suite/backups/virtual -run Consumer. Decided in ADR 0060.
package consumer

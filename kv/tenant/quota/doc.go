// Package quota prices the calls of tenants, and holds each tenant to its quota over the whole cluster.
//
// It does not share a busy node between tenants (txn/fair does), and it stores no usage (kv/tenant/usage does).
//
// The life of a call:
//
//  1. Limiter.Begin finds the tenant's account on this node, and refuses the call if the account's token bucket is in
//     debt. The request has not been read yet.
//  2. Call.Charge takes the price of the request from the bucket, with an estimate for the answer. It refuses a request
//     that adds data if the tenant has reached its storage quota.
//  3. Call.End settles the difference to the real price, and counts the call for the bill.
//
// Twice a second, Limiter.Run reports to the Driver, which works on the node that leads the system range. The report
// has the demand of the busy tenants, and what package census has counted in this node's ranges. The Driver answers
// with this node's share of each rate, with the tenants that must keep to their shares, and with those whose storage is full.
//
// The Driver also bounds the old versions that holds keep (holds.go). Those of backup jobs count against no quota. Those
// of consumers count, but their holds yield instead of making the tenant full.
//
// Invariants:
//
//	I1. The shares that one Driver has granted add up to at most the tenant's rate. A new Driver first learns the
//	    shares that the nodes hold, and a node without a Driver keeps its share.
//	I2. A node on which a tenant wants less than 2 % of an even share does not report it, and holds an even share.
//	I3. An account is dropped only when it has no debt and nothing left to bill.
//	I4. Periodic work visits only tenants with recent calls or changes. The Driver has all state in memory, and stores
//	    nothing.
//	I5. When the rate runs short, the users who take the most are refused first. What the others overdraw is bounded,
//	    and is paid from the tenant's rate.
//	I6. Shares apply only while a tenant exceeds its rate over the whole cluster, or while no Driver could find that out.
//	    Otherwise each node admits the whole rate. What the nodes have admitted too much is paid from the tenant's rate.
//	I7. A node gives up a part of a reservation only after the Driver has seen the tenant above it for several rounds in a row.
//
// Each account has a lock of its own. The Driver has one lock, which is never held across I/O.
//
// The tests of this package run Limiters and Drivers in virtual time, and chaos/bubble does so with whole nodes.
package quota

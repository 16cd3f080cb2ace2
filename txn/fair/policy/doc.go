// Package policy decides which commands of a store wait for the sake of other tenants, and for how long. It is PURE: the
// caller passes the time in, carries the reports between stores, and does the waiting. All times are in seconds.
//
// It does not enforce quotas, which hold whatever the load, and it does not order the commands that it has let pass.
//
// # Terms
//
//   - Work is the estimated cost of a command. A small put is 1.
//   - A tenant is busy if it has more than a few small puts' work in flight or waiting. Otherwise it is light.
//   - A store's view is its own load and that of the stores with which it shares ranges, scaled to three stores.
//   - A busy tenant is heavy if it dominates the view, alone or with a few others (view.markHeavy).
//   - Light tenants are harmed if their small commands often take three times their usual p99 (latency.go). That is how a
//     store finds that it is short of CPU or disk.
//   - A window limits a tenant's work in flight.
//   - A burst is a limited amount of a tenant's work, after which the tenant rests. Light tenants are guarded meanwhile.
//
// # The life of a command
//
//  1. Tenant.Arrive starts it, queues it or refuses it, according to the tenant's Limit.
//  2. Tenant.Advance starts queued commands when the limit allows, and refuses those that have waited too long.
//  3. Tenant.End makes room, and begins a rest after the last command of a burst. Store.Observe judges the latency.
//  4. Every Tick, Store.Tick takes the Usage of the active tenants, and joins it with the other stores' reports. Then
//     Store.LimitOf has each tenant's Limit: bursts for a heavy tenant that was present when light ones were harmed, and a
//     window for one that has more in flight than its weight allows beside other busy tenants.
//
// # Invariants
//
//   - I1. Only heavy tenants wait. So a crowd of tenants of all sizes never does, even if it fills the store.
//   - I2. A tenant rests only after others were harmed, and while they are active. The rests end if the harm does not return.
//   - I3. No tenant waits for its own sake, or for another tenant's commands to end.
//   - I4. No tenant starves: it can always have one command in flight, and no rest is longer than restMax.
//   - I5. A command waits for at most waitMax. A refused or cancelled command has no effect, and costs its tenant nothing.
//   - I6. A command that continues a transaction is never refused, and waits for at most stepWaitMax.
//   - I7. A range that has stalled holds up its tenant's other ranges once, for Limit.StallTime.
//
// # Ownership and tests
//
// A Store and a Tenant are not safe for concurrent use. Tenants are independent of each other and of the Store, so each
// can have its own lock. go test ./txn/fair/policy runs tenants against models of a small and a large machine. ADR 0075
// has the reasons.
package policy

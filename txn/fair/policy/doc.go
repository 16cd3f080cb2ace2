// Package policy decides which commands of a store wait for the sake of other tenants, and for how long. It is PURE: the
// caller passes the time in, carries the reports between stores, and does the waiting. All times are in seconds.
//
// It does not enforce quotas, which hold whatever the load, and it does not handle overload, which package shed does.
//
// # Terms
//
//   - Work is the estimated cost of a command. A small put is 1.
//   - A tenant's presence is its mean work in flight or waiting. A tenant is quiet if that is small, or if it keeps to its
//     reserved rate. Otherwise it is loud. Background work is one more loud tenant.
//   - A store is strained if goroutines wait for processors, or if small writes are slow for more than one tenant's own reasons.
//   - A flood is a load that stands out from the rest: that of a few dominant tenants, or that of a crowd which causes
//     nearly all work. Tenants of all sizes are ordinary traffic.
//   - A window limits the work that loud tenants have in flight together.
//   - A hold stops loud work at its next step while a quiet command is in flight.
//   - Protection is what makes loud tenants wait, and so lowers their rate: holds and windows.
//
// # The life of a command
//
//  1. Tenant.Arrive counts it and returns its Class. While the Mode is Open, nothing else happens before Tenant.End.
//  2. A loud command passes Gate.Arrive, which starts it, queues it or refuses it. Gate.Advance refills the windows by
//     weighted fair queueing, and Gate.End makes room.
//  3. A quiet command starts at once. If the Mode is Guarded, it is between Holds.Join and Holds.Leave.
//  4. Every Tick, Store.Tick joins the tenants' Usage with the other stores' reports. It finds the loud tenants and the Mode.
//
// # Invariants
//
//   - I1. Nobody waits unless a store is strained or a recent flood returns, and no tenant waits for its own sake.
//   - I2. Protection spends only spare capacity: it ends if calls pile up or are lost (backlog.go). A window stays only on a
//     node that is asked for more than it has lately served. It is narrow only if that is far more. A large reservation keeps one too.
//   - I3. No tenant starves: an empty window takes any command, and tenants take turns by weight.
//   - I4. A command waits for at most waitMax. It is refused only if its caller has the time to try again, or if it would be late
//     anyway. A refused or cancelled command has no effect, and costs its tenant nothing.
//   - I5. A later step of a transaction, and a step of background work, are never refused, and start after a bounded wait.
//   - I6. Commands for far, cold or stalled ranges have windows of their own.
//   - I7. A hold ends after holdMax whatever happens, so it cannot cause a deadlock. Holds idle about one processor at most.
//
// # Ownership and tests
//
// No type is safe for concurrent use. Each Tenant, the Store, the Gate and the Holds are independent, so each can have its
// own lock. go test ./txn/fair/policy runs tenants against models of three stores on 2 and 32 CPUs. ADR 0075 has the reasons.
package policy

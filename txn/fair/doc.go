// Package fair shares a store's processors and disk between tenants, by weight. Package policy makes the decisions; a
// Scheduler gives it clocks, locks and goroutines.
//
// A queue in front of the processors would not be enough, because a command waits at every hop: for the oracle, the log,
// the followers and the applier. So a Scheduler holds back the commands of loud tenants before they take latches, and stops
// their work while a quiet command is in flight.
// Quotas, which hold whatever the load, are not its concern.
//
// A Scheduler also limits the calls that its node runs at a time, and sheds the excess (calls.go). Package shed makes those
// decisions. A call passes Scheduler.Start at the node that receives it, and its commands pass Scheduler.Admit at the leaders.
// On a calm node, small reads start without the node's mutex (stripe.go).
//
// The life of a command:
//
//  1. Scheduler.Admit passes it to the tenant's policy.Tenant. Usually it starts at once, at the cost of that tenant's lock.
//  2. Under a flood, a loud command waits until Ticket.Done of another command or Scheduler.serveGate starts or refuses it
//     (gate.go). A quiet one begins a hold, during which loud work stops in Scheduler.GiveWay (holds.go).
//  3. Ticket.Done ends it.
//  4. Twenty times a second, a passing command runs Scheduler.tickLocked, which finds the loud tenants and makes a new
//     Scheduler.Report. Raft messages carry that to the Scheduler.Hear of other stores.
//
// Waiting changes nothing but the moment at which a command goes on, and a refused command has no effect. So reports may be
// lost, late or missing, as they are from nodes of 0.3.0.
//
// One goroutine runs while commands wait, one while calls wait, and one during a hold. Scheduler.mu is taken before all
// other mutexes, and account.mu before holds.mu. None is held while waiting.
//
// To test: go test ./txn/fair/... runs tenants against models of a store, in virtual time. make bench CASE=isolation measures real
// processes. Decided in ADR 0075 and 0091.
package fair

// Package fair shares a store's processors and disk between tenants, by weight. Package policy makes the decisions; a
// Scheduler gives it clocks, locks and goroutines.
//
// A queue in front of the processors would not be enough, because a command waits at every hop: for the oracle, the log,
// the followers and the applier. So a Scheduler holds back the commands of a dominant tenant before they take latches.
// Quotas, which hold whatever the load, are not its concern.
//
// A Scheduler also limits the calls that its node runs at a time, and sheds the excess (calls.go). Package shed makes those
// decisions. A call passes Scheduler.Start at the node that receives it, and its commands pass Scheduler.Admit at the leaders.
// On a calm node, small reads start without the node's mutex (stripe.go).
//
// The life of a command:
//
//  1. Scheduler.Admit passes it to the tenant's policy.Tenant. Usually it starts at once, at the cost of one lock.
//  2. Otherwise it waits, until Ticket.Done of another command or the goroutine Scheduler.serve starts or refuses it.
//  3. Ticket.Done ends it. For one small command of a light tenant at a time, it also has the latency judged.
//  4. Twenty times a second, a passing command runs Scheduler.tickLocked, which sets the tenants' limits and makes a new
//     Scheduler.Report. Raft messages carry that to the Scheduler.Hear of other stores.
//
// Waiting changes nothing but the moment at which a command begins, and a refused command has no effect. So reports may be
// lost, late or missing, as they are from nodes of 0.3.0.
//
// A tenant has one goroutine while it has waiting commands. So has the node while calls wait. Scheduler.mu is taken before
// account.mu and calls.mu, and none is held while waiting.
//
// To test: go test ./txn/fair/... runs tenants against models of a store, in virtual time. make bench CASE=neighbour measures real
// processes. Decided in ADR 0075 and 0091.
package fair

// Package fair shares a store's processors, log and apply time between tenants, by weight.
//
// A queue in front of the processors would not be enough: once a large entry is in the log, every tenant waits behind it
// on each replica. So a Pacer spaces out the commands of a busy tenant before they take latches. It does so only while
// other tenants suffer; otherwise nobody waits, and any tenant can use all capacity. Quotas, which hold whatever the
// load, are not its concern.
//
// Terms:
//
//   - Work is the estimated cost of a command. A small put is 1.
//   - A tenant's level is its work per second on this store, divided by its weight.
//   - A tenant is strained if over 1 % of its small commands take much longer than its fastest recent one.
//   - A store is congested if that holds for the average command of many of its tenants, for several ticks.
//   - The limit is the highest level that a tenant may have while the store paces.
//
// The life of a command:
//
//  1. Pacer.Admit charges its work to the tenant's account. Above the limit, it waits in the tenant's queue.
//  2. Ticket.Done corrects the charge, and records the duration of a small command.
//  3. Ten times a second, a passing command runs Pacer.tick. It sums up the accounts in use, and publishes the lightest
//     strained tenant (Pacer.Strain). Raft messages carry that to other stores (Pacer.Hear), because a tenant also
//     suffers from the entries that its store applies as a follower.
//  4. controller.step begins to pace when a store is congested and a lighter tenant is strained. It lowers the limit
//     while the strain lasts, and raises it otherwise. After a period it stops, to see whether pacing is still needed.
//
// Invariants:
//
//	I1. The limit is never lowered below the level of the tenant for whose sake it is lowered, nor below levelMin.
//	I2. The limit leaves the store keptShare of the work per second that it did before it began to pace, unless
//	    the strained tenant's level is rivalShare of that or more.
//	I3. A tenant is never paced for its own sake.
//	I4. Waiting changes nothing but the moment at which a command begins. A refused command has no effect.
//	I5. Pacing does not begin on a store that many tenants of all sizes fill together. The busiest ones would wait, and
//	    the others would gain little.
//
// The package starts no goroutines: the first command in a tenant's queue sleeps, and admits those behind it. Pacer.mu
// is taken before account.mu, and neither is held while waiting.
//
// To test: go test ./txn/fair runs tenants against a model of a store, in virtual time. make neighbour measures real
// processes.
package fair

// Package live injects faults into an existing cluster under load, and checks the results. It needs only the cluster's
// addresses and its admin credential. Drivers inject the faults, for example by signals or by shell commands. The
// package uses the same workloads and checkers as the other runners. Package nemesis defines the faults.
//
//	report, err := live.Run(ctx, live.Cluster{Endpoints: e, AdminCredential: key}, live.Plan{Suite: "smoke",
//		Driver: live.DriverPlan{Processes: &live.Processes{}}}, live.Options{Journal: "journal", Confirmed: true})
//
// A run reads and writes only its own tenants. It cannot start a node by itself: a killed node is restarted by a
// command in the plan, or by the user's own supervisor. Package proc starts clusters for tests. Tests that inject their
// own faults use only a Session, the part of a run that starts the workloads and judges their history.
//
// The life of one run:
//  1. Plan.Complete fills in defaults, and Plan.schedule chooses the faults and their times.
//  2. readView reads the state of the cluster, which must be healthy.
//  3. OpenJournal opens the journal, a file that records how to undo each active fault. It refuses the run if an
//     earlier run left faults behind. startGuard starts the guard, a process that undoes the faults if this process
//     dies.
//  4. run.prepare creates the run's main tenant and splits it into ranges. startLoad starts the workloads and the
//     probes. A probe is a client that writes to one range at a steady rate, to measure availability.
//  5. For each fault, run.inject chooses nodes, waits until the fault would cost no range its quorum, records the undo
//     (the action that ends the fault) in the journal, injects the fault, checks its effect, and undoes it.
//  6. waitHealthy waits for the cluster to recover.
//  7. run.conclude reads everything back. It checks the histories, the budgets (limits set by the plan), and whether
//     the faults had an effect.
//
// Invariants.
//   - I1. A fault's undo is in the journal and synced before the fault is injected, and stays there until the undo has
//     been carried out.
//   - I2. An undo is idempotent, and any process that has the journal can carry it out.
//   - I3. A fault is injected only if every range keeps its quorum, according to the cluster's latest status.
//     Plan.AllowQuorumLoss turns this check off.
//   - I4. Every fault is undone after its planned duration, the hold time, or when the run ends early.
//   - I5. All keys, stream names and splits are in tenants of the run, under a prefix of the run.
//   - I6. A run passes only if every fault had a visible effect and enough operations succeeded.
//
// Goroutines and locks. Run owns all goroutines. Each fault has one goroutine while it lasts, and another while its
// nodes recover. One goroutine watches Plan.StopIf. The workloads and the probes each have a load.Load with its own
// goroutines. run.mu protects the state that the goroutines share, and is not held across calls to the cluster. The
// guard is another process. Journal.mu and the file's lock keep journal lines from interleaving.
//
// How to test it: go test ./chaos/live; the end-to-end tests run a cluster of real processes for a minute. The
// processes and exec drivers are tested on real nodes, the ssh driver with a script in place of ssh.
//
// Decided in ADR 0010 (ways of running).
package live

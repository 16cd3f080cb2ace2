// Package live injects faults into an existing cluster under load, and checks the results. It knows only addresses and
// a credential. Drivers inject the faults, for example by signals or by shell commands. The package uses the same
// workloads, histories and checkers as the other test harnesses. Package nemesis defines the faults.
//
//	report, err := live.Run(ctx, live.Cluster{Endpoints: e, AdminCredential: key}, live.Plan{Suite: "smoke",
//		Driver: live.DriverPlan{Processes: &live.Processes{}}}, live.Options{Journal: "journal", Confirmed: true})
//
// A run reads and writes only its own tenants. It does not know how to start a node: a killed node is restarted by a
// command in the plan, or by the user's own supervisor. Package proc starts clusters for tests. Tests that inject their
// own faults use only a Session, the part of a run that starts the workloads and judges their history.
//
// The life of one run:
//  1. Plan.Complete fills in defaults, and Plan.schedule chooses the faults and their times.
//  2. readView reads the state of the cluster, which must be healthy.
//  3. OpenJournal opens the journal, a file that records how to undo each active fault. It refuses the run if an
//     earlier run left faults behind. startGuard starts the guard, a process that undoes the faults if this process
//     dies.
//  4. run.prepare creates the tenant and its ranges. startLoad starts the workloads and the probes, which are steady
//     writes that measure availability.
//  5. For each fault, run.inject chooses nodes, waits until no range would lose its quorum, records the undo in the
//     journal, injects the fault, checks its effect, and undoes it.
//  6. waitHealthy waits for the cluster to recover.
//  7. run.conclude reads everything back. It checks the histories, the budgets (limits set by the plan), and whether
//     the faults had an effect.
//
// Invariants.
//   - I1. A fault's undo is in the journal and synced before the fault is injected, and stays there until the undo has
//     been carried out.
//   - I2. An undo is idempotent, and any process that has the journal can carry it out.
//   - I3. A fault is not injected if a range would lose its quorum, according to the cluster's latest status, unless
//     the plan allows that.
//   - I4. Every fault ends by itself after its planned duration, the hold time. If the run ends earlier, so does the
//     fault.
//   - I5. All keys, stream names and splits are in tenants of the run, under a prefix of the run.
//   - I6. A run does not pass if a fault had no visible effect or too few operations succeeded.
//
// Goroutines and locks. Run owns all goroutines. Each fault has one while it lasts, and another while its nodes
// recover. One goroutine watches Plan.StopIf. The workloads and the probes each have a load.Load with its own
// goroutines. run.mu guards their shared state and is not held across calls. The guard is another process. Journal.mu
// and the file's lock keep journal lines from interleaving.
//
// How to test it: go test ./chaos/live; the end-to-end tests run a cluster of real processes for a minute. The
// processes and exec drivers are tested on real nodes, the ssh driver with a script in place of ssh.
//
// Decided in ADR 0010 (ways of running).
package live

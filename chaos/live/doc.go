// Package live runs chaos against an existing cluster. It knows only addresses and a credential, and reaches the nodes
// through drivers. It uses the same workloads, histories and checkers as the other test harnesses. Package nemesis
// defines the faults.
//
//	report, err := live.Run(ctx, live.Cluster{Endpoints: e, AdminCredential: key}, live.Plan{Suite: "smoke",
//		Driver: live.DriverPlan{Processes: &live.Processes{}}}, live.Options{Journal: "journal", Confirmed: true})
//
// It reads and writes only the tenants of the run. It does not restart nodes by itself: after a kill, the plan's start
// command or the user's own supervisor does. Package proc starts clusters for tests. Tests that inject their own
// faults use only a Session, the part of a run that starts the workloads and judges their history.
//
// The life of one run. (1) Plan.Complete fills in defaults, and Plan.schedule draws the faults. (2) readView reads the
// state of the cluster, which must be healthy. (3) OpenJournal refuses the run if an earlier one left faults behind.
// startGuard starts a process that undoes the faults if this one dies. (4) run.prepare creates the tenant and its
// ranges; startLoad starts workloads and probes. (5) For each fault, run.inject chooses nodes, waits until no range
// would lose its quorum, journals the undo, injects the fault, checks its effect, and undoes it. (6) waitHealthy waits
// for the cluster. (7) run.conclude reads everything back, and checks the histories, the budgets (limits set by the
// plan), and whether the faults had an effect.
//
// Invariants.
//   - I1. A fault's undo is in the journal and synced before the fault is injected, and stays there until it is done.
//   - I2. An undo is idempotent, and any process that has the journal can carry it out.
//   - I3. A fault is not injected if a range would lose its quorum, according to the cluster's latest status, unless
//     the plan allows that.
//   - I4. Every fault ends by itself after its hold time. If the run ends earlier, so does the fault.
//   - I5. All keys, stream names and splits are in tenants of the run, under a prefix of the run.
//   - I6. A run does not pass if a fault had no visible effect or too few operations succeeded.
//
// Goroutines and locks. Run owns all goroutines: one for each fault while it lasts, one for each fault with
// recovering nodes, one that watches the stop condition, and those of two load.Loads. run.mu guards their shared
// state and is not held across calls. The guard is another process. Journal.mu and the file's lock keep journal lines
// from interleaving.
//
// How to test it: go test ./chaos/live; the end-to-end tests run a cluster of real processes for a minute. The
// processes and exec drivers are tested on real nodes, the ssh driver with a script in place of ssh.
//
// Decided in ADR 0010 (ways of running).
package live

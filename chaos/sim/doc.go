// Package sim runs a whole cluster in one goroutine, in virtual time, from one seed. It combines the production replica
// cores, the layers above them (transactions, placement, gateway), an in-memory engine that can crash, a network that
// loses, duplicates, and delays messages, real clients with workloads that record each operation, and a fault injector,
// called the nemesis. The same seed always gives the same run.
//
// # Real parts
//
// These parts are the production code: the replica cores (raftstore/replica), the order of their writes, syncs,
// messages and answers (replica.Write, Calls.Dispatch), the export and import of range snapshots (raftstore.Export,
// Importer), the interface for calling the cores (raftstore.Calls), the executor with its latches and mvcc (txn), the
// encryption of values (encryption), the timestamp oracle and its batcher (placement/tso), the placement driver with
// its planner (placement), gateway and router (kv/gateway), the code that wires them up (kv/node/member), and the client
// (kv/client). All messages are encoded and decoded. The production code starts goroutines, sleeps and blocks only
// through a wait.Scheduler. In the simulator, the type process implements that interface. It runs each goroutine of the
// production code as a coroutine, called a fiber.
//
// # Simulated parts
//
// Each node has one store. The type store replaces raftstore's goroutines and queues, front holds the layers above the
// store's replicas, and conn replaces gRPC. The cluster has no registry of tenants: front.sealer derives each tenant's
// encryption keys from the seed, and authenticator reads the tenant's id from the credential. Goroutines, fsync, gRPC
// and Pebble are tested elsewhere, by packages engine and raftstore and by the tests that start real processes.
//
// "True time" is the simulator's virtual time, from which each machine's clock deviates. The cluster takes its time
// from the majority of its nodes' wall clocks, so that majority stays within minutes of the true time (store.wallMs).
// Other nodes' clocks may jump by years or stop. Clients' clocks may be off by decades, jump, and stop.
//
// # The life of a run
//
//  1. DrawOptions draws everything that is fixed for a run: stores, workers, latencies, limits (often extreme ones),
//     fault classes and workloads.
//  2. cluster.bootstrap creates a cluster on the first store, as a real node does. The other stores join (front.join),
//     and the placement driver brings the ranges to three replicas.
//  3. kernel.runUntil executes events. store.scheduleReady collects a core's effects (writes, messages and answers),
//     store.write performs the writes after the disk's latency, network.send delivers messages, and process.run resumes
//     fibers: the nodes' background loops, RPC handlers and clients.
//  4. nemesis injects a plan of faults until Options.Duration (faults_*.go: processes and clocks, network, disks,
//     ranges). A simulated operator splits and moves ranges. Each fault of the plan has its own random seed. A fault is
//     skipped if it would destroy the data of a majority of a range's replicas (cluster.whyCannotLose).
//  5. The liveness phase: all faults are undone, except that clocks keep their jumps and lost stores stay lost. The
//     cluster must converge within healMax: every range has a leader, and all its replicas have caught up. In a
//     run with zones, which the nemesis loses and adds, each range must be spread as well as the stores allow.
//  6. Clients read all data, and the cluster converges again. replicaChecker.checkFinal compares all replicas,
//     clusterChecker.checkFinal checks the data on the disks, and cluster.judge checks the history of operations.
//
// # Invariants
//
//   - I1. A run depends only on its options and on crypto/rand, which the test seeds. It never depends on map order or
//     on a real clock. Each part, such as the network or a client, has its own random source (kernel.rng).
//   - I2. An event of a process never happens after the process crashed (store.after). The crash unwinds the fibers of
//     the process (process.kill).
//   - I3. The simulator never retries a write of unknown outcome; only the production code does.
//   - I4. The workloads write unique values, so the checkers detect a write that takes effect twice.
//   - I5. One fiber runs at a time, until it waits or ends.
//
// # Checks
//
// checkers.go lists the checkers that can end a run.
//
// During the run, replicaChecker checks raft's safety rules, leases and the equality of replicas, and clusterChecker
// checks timestamps, voters and encryption; their comments list the rules. store.commit checks that garbage collection
// changes nothing readable at the safe point or later. Every boot must succeed, and no proposal or read may be answered
// twice. A leader must have applied all earlier writes before it answers a read, and must step down when it hears from
// no other store. One extra client runs a script: a fixed sequence of calls that checks its own results (scripts.go).
//
// At the end every operation has been answered, all replicas have caught up with their leaders, stores hold data of
// their ranges only, and the recorded sizes of the ranges match their data. The placement driver's map of ranges covers
// each key exactly once, no version is above the last timestamp handed out, and no disk contains an unencrypted value.
// Then package judge checks the history of each workload.
//
// # How to test it
//
//	go test ./chaos/sim -run TestSeeds -seeds=200   many seeds; a failure prints how to replay it
//	    ... -seed=17 -v                  one seed, with a log of its events
//	    ... -seed=17 -shrink -out=DIR    finds a smaller plan that fails in the same way, and writes it to DIR
//	    ... -plan=FILE -v                runs a plan; each plan in testdata/plans once found a bug
//	make sim SEEDS=1000                  one process per CPU; prints counts of faults, operations and probes
//	make mutants                         the seeded bugs of chaos/mutants, which the checkers must find
//
// Package proto/fault defines probes (rarely executed places that the simulation should reach) and quirks (unusual but
// legal behaviours). Both need the build tag chaos. With that tag, each run turns on a quarter of the quirks, so a seed
// gives a different run than without the tag.
//
// One goroutine owns all state.
//
// ADR 0010 explains the design.
package sim

// Package sim runs a whole cluster in one goroutine, in virtual time, from one seed. It combines the production replica
// cores, the code above them, an in-memory engine that can crash, a network that loses, duplicates, and delays
// messages, real clients with workloads that record each operation, and a nemesis that injects faults. A seed replays a
// run exactly.
//
// # Real parts
//
// These parts are the production code: the replica cores (raftstore/replica), the order of their writes, syncs,
// messages and answers (replica.Write, Calls.Dispatch), the tables of range snapshots (raftstore.Export, Importer), the
// interface for calling the cores (raftstore.Calls), the executor with its latches and mvcc (txn), envelopes
// (encryption), the timestamp oracle and its batcher (placement/tso), the placement driver with its planner
// (placement), gateway and router (kv/gateway), the code that wires them up (kv/member), and the client (kv/client).
// All messages are encoded and decoded. This code waits through a wait.Scheduler. Here the scheduler is the type
// process, which runs each goroutine of the production code as a coroutine, called a fiber.
//
// # Simulated parts
//
// The type store replaces raftstore's goroutines and queues, and conn replaces gRPC. There are no tenant records:
// front.sealer derives the keys of each tenant, and authenticator accepts its credential. Goroutines, fsync, gRPC
// and Pebble are tested elsewhere, by packages engine and raftstore and by the process tests.
//
// The wall clocks of most nodes are wrong by a few minutes at most (store.wallMs), because the cluster has no other
// source of time. The clocks of a minority jump by years and stop. Clients' clocks are off by any amount, jump, and
// stand still (clock.randomize).
//
// # The life of a run
//
//  1. DrawOptions draws everything that is fixed for a run: stores, latencies, limits at their extremes, fault classes
//     and workloads.
//  2. cluster.bootstrap makes a new cluster of the first store, as a node does. The others join (front.join), and the
//     placement driver brings the ranges to three replicas.
//  3. kernel.runUntil executes events. store.scheduleReady asks a core for its effects, store.write carries them out
//     after the disk's latency, network.send delivers messages, and process.run resumes fibers: loops of nodes, RPC
//     handlers and clients.
//  4. nemesis injects a plan of faults until Options.Duration (faults_*.go: processes and clocks, network, disks,
//     ranges). A simulated operator splits and moves ranges. Each entry of the plan draws from a seed of
//     its own. A fault that would destroy the last majority of a range is refused (cluster.whyNotLose).
//  5. The liveness phase: all faults are undone, and the cluster must converge within healMax
//     (replicaChecker.whyUnsettled, clusterChecker.whyUnsettled).
//  6. Clients read all data, and the cluster converges again. replicaChecker.checkFinal compares all replicas,
//     clusterChecker.checkFinal searches the disks, and cluster.judge checks the history.
//
// # Invariants
//
//   - I1. A run depends on its options and on crypto/rand, which the test seeds, and on nothing else: no map order, no
//     clock. Each concern draws from its own stream of random numbers (kernel.rng).
//   - I2. An event of a process never happens after the process crashed (store.after). The crash unwinds the fibers of
//     the process (process.kill).
//   - I3. The simulator never retries a write of unknown outcome; only the product does.
//   - I4. Values are unique, so a write that takes effect twice is seen.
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
// no other store. One client follows a script and checks its own answers (scripts.go).
//
// At the end every operation has been answered, all replicas have caught up with their leaders, stores hold data of
// their ranges only, and sizes add up. The driver's map has each key once, no version is above the last timestamp
// handed out, and no disk contains an unencrypted value. Then package judge checks the history of each workload.
//
// # How to test it
//
//	go test ./chaos/sim -run TestSeeds -seeds=200   many seeds; a failure prints how to replay it
//	    ... -seed=17 -v                  one seed, with a log of its events
//	    ... -seed=17 -shrink -out=DIR    writes a smaller plan that fails in the same way to DIR
//	    ... -plan=FILE -v                runs a plan; those in testdata/plans once found a bug
//	make sim SEEDS=1000                  one process per core; a table of faults, operations and probes
//	make mutants                         the seeded bugs of chaos/mutants, which the checkers must find
//
// With the tag chaos, each run turns on a quarter of the quirks (unusual but legal behaviours; see proto/fault), so a
// seed gives a different run than without the tag.
//
// One goroutine owns all state.
//
// Decided in ADR 0010 (ways of running).
package sim

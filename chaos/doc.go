// Package chaos is the test harness that injects faults into a cluster and checks the results that its clients
// observed. All code is in its subpackages. ADR 0010 explains why there are several runners.
//
// A runner provides a cluster and injects faults into it. The runners share these packages:
//
//	history   the file format for the clients' operations, their results, and the injected faults
//	workload  generates the clients' operations; package workload/load runs these operations in real time
//	nemesis   the catalogue of faults that vipkv chaos run knows by name
//	observe   connects to real nodes, reads their health, ranges and leaders, and waits for conditions on them
//	check     checks a history; check/cycle finds cycles of transactions
//	judge     selects the checkers for a history
//	mutants   the seeded bugs: bugs that are put into the product on purpose, and that the checkers must find
//	report    writes an HTML page for people, and JSON and JUnit files for programs
//
// The runners, from the cheapest to the most realistic:
//
//	sim       one goroutine, virtual time, simulated network, disks and clocks: thousands of runs, one for each seed
//	bubble    real nodes with all their goroutines, in virtual time, with in-memory network and disks: for -race
//	proc      real processes on loopback, which are killed, paused, or lose their disks: needs no root
//	machine   real processes on simulated machines, for power losses, one-way network cuts and stalls. Packages netns,
//	          disk, limits and sandbox build the machines. Package failover measures write outages on them.
//	soak      real processes for hours, to find leaks of memory and other resources
//	live      an existing cluster: vipkv chaos run. It injects faults by signals or shell commands, for example.
//
// The runners bubble, proc, machine and soak also use live.Session, to run their workloads and check the history.
//
// The code of a node never imports the harness. The harness uses hooks in the node (package proto/fault, and the
// environment variables of a build with the tag chaos). A test checks that the release binary has none of them.
//
// The life of one run:
//  1. Each workload's setup runs (workload.Workload.Setup). Then the clients start, and each operation is recorded.
//  2. Faults are injected, and each ends after a time. Afterwards the cluster must become healthy by itself.
//  3. Each workload reads the final state (workload.Workload.Final).
//  4. The checkers judge the history. The simulator also checks the internal state of the nodes.
//  5. If too few operations succeeded, or a fault had no visible effect, the run proves nothing and is called void.
//
// Invariants.
//   - I1. An operation that ends with an ambiguous error is recorded with an unknown outcome. Any other error is
//     recorded as a failure, and the checkers then require that the operation had no effect.
//   - I2. Values and client ids are unique in a run, so each read identifies the write that it returns.
//   - I3. All resources that a run creates (processes, namespaces, disks, limits) are released when the run ends, even
//     if it fails.
//   - I4. A run passes only with evidence that its faults had an effect. The verdicts "undecided" (a checker ran out of
//     time) and "void" do not count as a pass.
//   - I5. Each checker is tested with corrupted histories, and the whole harness with seeded bugs (package mutants).
//
// Goroutines and locks. A simulation uses one goroutine and coroutines. The other packages describe their goroutines
// and locks in their own comments. No lock is held across a call to a cluster.
//
// How to test it: make help lists the targets; chaos/README.md explains which properties each target tests.
package chaos

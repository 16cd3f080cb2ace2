// Package chaos is the test harness that injects faults into a cluster and checks what its clients observed. This
// package contains no code; its subpackages are the parts. ADR 0010 explains why there are several runners.
//
// A runner provides a cluster and injects faults into it. All runners share:
//
//	history   the file format for the clients' operations, their results, and the injected faults
//	workload  the operations of the clients and the promises that they check; workload/load runs them in real time
//	nemesis   the names of all faults
//	observe   connects to real nodes, reads their health, ranges and leaders, and waits for conditions on them
//	check     checks a history; check/cycle finds cycles of transactions; judge selects the checkers for a file
//	mutants   the seeded bugs that the checkers must find
//	report    writes a page for people, and JSON and JUnit files for programs
//
// The runners, from the cheapest to the most realistic:
//
//	sim       one goroutine, virtual time, simulated network, disks and clocks, one seed: thousands of short runs
//	bubble    real nodes with all their goroutines, in virtual time, with network and disks in memory, for the race
//	          detector
//	proc      real processes on loopback, which are killed, paused, or lose their disks: needs no root
//	machine   real processes on machines made of namespaces, loop devices and control groups (netns, disk, limits,
//	          sandbox): power losses, one-way cuts, stalls; failover uses it to measure how long writes wait
//	soak      real processes for hours, to find leaks of memory and other resources
//	live      an existing cluster, with drivers that inject the faults: vipkv chaos run. Its Session also runs
//	          and judges the workloads of bubble, proc, machine and soak
//
// No node imports the harness. The fault points that it uses (package proto/fault, and the environment variables of a
// build with the tag chaos) are not in the release binary; a test checks that. An operation of unknown outcome stays
// unknown in the history.
//
// The life of one run. (1) A cluster starts, or exists already. (2) The operations of each Workload.Setup are carried
// out, then the clients start, and each operation is recorded. (3) Faults are injected, and each ends after a time. (4)
// All faults are over, and the cluster must become healthy by itself. (5) The reads of each Workload.Final check the
// final state. (6) The checkers judge the history; the simulator also checks the internal state of the nodes. (7) If
// too few operations succeeded, or a fault had no visible effect, the run proves nothing and is called void.
//
// Invariants.
//   - I1. An error that is not ambiguous is recorded as a failure, and the checkers rely on it: the operation must not
//     have taken effect.
//   - I2. Values and client ids are unique in a run, so each read identifies the write that it returns.
//   - I3. All resources that a run creates (processes, namespaces, disks, limits) end with it, however it ends.
//   - I4. A verdict needs evidence that the faults had an effect. "Undecided" and "void" do not count as a pass.
//   - I5. Each checker is tested with corrupted histories, and the whole harness with seeded bugs (package mutants).
//
// Goroutines and locks. A simulation uses one goroutine and coroutines. The other packages describe their goroutines
// and locks in their own comments. No lock is held across a call to a cluster.
//
// How to test it: make help lists the targets; chaos/README.md explains what each of them proves.
package chaos

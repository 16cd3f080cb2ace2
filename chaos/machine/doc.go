// Package machine runs each node as a real process on an emulated machine, all on one host, and injects faults into
// those machines. Each node has a network namespace behind a router (package netns), a disk that can lose power
// (package disk), and control groups (package limits).
//
// The package needs neither virtual machines nor a container engine. Some faults are not available here. Clocks cannot
// be skewed, because all nodes share the host's clock. Single disk operations cannot be made to fail, because that
// needs the device mapper, which not every host has. Package proc tests wrong clocks and disk errors instead, with a
// vipkv binary built with the tag chaos. No fault corrupts packets, because TCP would discard them, which is the same
// as a loss.
//
// The life of one fault:
//  1. Cluster.Run starts the workloads in a live.Session, and chooses the nodes to hit.
//  2. Cluster.Inject starts the fault, holds it (keeps it active for some time), collects evidence of its effect, and
//     ends it. Then Inject restores the network and restarts the nodes that have exited. An exit is an error unless the
//     fault can cause it.
//  3. The cluster must become healthy by itself.
//  4. The session checks the history. If the fault had no visible effect, the run is void: it proves nothing.
//
// All resources are released when the program ends: see packages sandbox and disk. A Cluster must be used by one
// goroutine.
//
// How to test it: make chaos-short, as root; make chaos for the long run. With CHAOS_REQUIRE=1 a test fails instead of
// being skipped if the host lacks a capability.
//
// Decided in ADR 0010 (ways of running).
package machine

// Package machine runs each node as a real process on an emulated machine, all on one host, and injects faults into
// those machines. Each node has a network namespace behind a router (package netns), a disk that can lose power
// (package disk), and control groups (package limits).
//
// It needs neither virtual machines nor a container engine. All nodes share the host's clock, and not every host has
// the device mapper, which could make single disk operations fail. Package proc tests wrong clocks and failing
// operations instead, with the build that has fault points. There is no fault that flips bits in packets, because TCP's
// checksum turns them into losses.
//
// The life of one fault. (1) Cluster.Run starts the workloads in a live.Session and chooses the nodes; (2)
// Cluster.Inject starts the fault, holds it, collects the evidence of its effect, ends it, removes all rules of the
// network, and restarts the nodes that the fault was allowed to end; (3) the cluster must become healthy by itself; (4)
// the session judges the history. If the fault had no visible effect, the run is void: it proves nothing.
//
// All resources are released when the program ends: see packages sandbox and disk. A Cluster must be used by one
// goroutine.
//
// How to test it: make chaos-short, as root; make chaos for the long run. With CHAOS_REQUIRE=1 a test fails if the
// machine lacks a capability.
//
// Decided in ADR 0010 (ways of running).
package machine

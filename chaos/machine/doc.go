// Package machine runs each node as a real process on an emulated machine, all on one host, and injects faults into
// those machines. Each node has a network namespace behind a router (package netns), a disk that can lose power
// (package disk), and control groups (package limits).
//
// It needs neither virtual machines nor a container engine. All nodes share the host's clock, and not every host has
// the device mapper, which could make single disk operations fail. So package proc tests wrong clocks and failing
// operations, with the build that has fault points. There is no fault that flips bits in packets, because TCP's
// checksum turns them into losses.
//
// The life of one fault. (1) Cluster.Aim chooses the nodes; (2) Cluster.Inject injects the fault and returns an
// Injection; (3) the fault lasts for a while; (4) Injection.Mend collects the evidence of its effect, ends it, and
// restarts the nodes that it was allowed to end. A node that ended without that permission is an error. The caller
// then waits until the cluster is healthy by itself.
//
// If a fault had no visible effect, Mend returns a history.Fault whose field Bit (as in "the fault bit") is false, and
// the caller must not count the run.
//
// All resources are released when the program ends: see packages sandbox and disk. A Cluster must be used by one
// goroutine.
//
// How to test it: make chaos-short, as root; make chaos for the long run. With CHAOS_REQUIRE=1 a test fails if the
// machine lacks a capability.
//
// Decided in ADR 0010 (ways of running).
package machine

// Package proc runs clusters of real processes of the product on this machine, and injects the faults of real
// machines: SIGKILL, SIGSTOP, a lost disk, a joining node. Cluster runs `vipkv start` with fixed ports, so that a
// restarted node keeps its addresses.
//
// Each process is signalled by its own PID, and the kernel kills it when the thread that started it ends.
//
// Decided in ADR 0010 (ways of running).
package proc

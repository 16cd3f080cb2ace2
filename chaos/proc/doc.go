// Package proc runs clusters of real processes of the product on this machine, and disturbs them: it kills and pauses
// nodes, erases their data, and adds nodes. Cluster runs `vipkv start` with fixed ports, so that a restarted node keeps
// its addresses.
//
// Signals go to single processes, by PID. On Linux, no process outlives this program: the kernel kills each one when
// the thread that started it ends.
//
// Decided in ADR 0010 (ways of running).
package proc

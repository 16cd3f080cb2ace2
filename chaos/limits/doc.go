// Package limits restricts the CPU time, memory and disk writes of processes through Linux control groups (version 1
// controllers). A Group consists of one control group in each controller. These control groups are children of the ones
// that this program is in, so any limits on this program also apply to them.
//
// The name of a group contains the PID of the process that created it. Sweep removes the groups of processes that
// have ended.
//
// How to test it: go test ./chaos/limits, as root.
package limits

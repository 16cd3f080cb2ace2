// Package limits restricts the CPU time, memory and disk writes of processes through Linux control groups (version
// 1 controllers). A Group consists of one control group in each controller. It is created below the group of this
// program, so that limits on the program still hold.
//
// The name of a group contains the PID of the process that created it. Sweep removes the groups of processes that
// have ended.
//
// How to test it: go test ./chaos/limits, as root.
package limits

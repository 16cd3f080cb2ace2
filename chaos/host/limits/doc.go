// Package limits restricts the CPU time, memory and disk writes of processes through Linux control groups (version 1
// controllers). A Group consists of one control group in each controller. Each is a child of this program's own control
// group, so any limits on this program also apply to a Group. A Memory limits only memory, and also works with version 2.
//
// The name of a control group contains the PID of its creator. Sweep removes the groups whose creators have ended.
//
// How to test it: go test ./chaos/host/limits, as root.
package limits

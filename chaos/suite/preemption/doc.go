// Package preemption checks that Go's scheduler still shares the processors in a process that reads through package rawconn.
// The test needs a process that is idle in real time.
package preemption

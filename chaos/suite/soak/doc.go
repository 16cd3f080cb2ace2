// Package soak watches real processes for hours. After a warm-up, their memory, goroutines and open files must not
// grow. TakeSample measures a process once, a Series holds the samples of one process, and Series.Growth computes how
// much a measurement grew after the warm-up. The test of this package runs the cluster with load and faults: make soak
// HOURS=n.
package soak

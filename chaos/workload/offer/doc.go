// Package offer offers a cluster load at a fixed rate, whether or not answers come, and counts what becomes of the calls.
//
// It uses only what the Go SDK of release 0.4.0 has, so that it can be built with that SDK too.
package offer

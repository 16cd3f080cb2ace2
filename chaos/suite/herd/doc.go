// Package herd measures how a cluster with a thousand clients recovers from disturbances. Each node is a real process with a
// quarter of a core. The test prints its figures beside their targets, and fails if a write is lost or doubled.
//
// The clients run in a program of their own, so that it can also be built with the SDK of release 0.5.0.
//
// How to test it, as root on an idle machine: go test -v -timeout 1h ./chaos/suite/herd -clients 1000. The flag -rows selects rows.
package herd

// Package upgrade tests a rolling upgrade with real processes. It builds a release from the repository's
// history, and replaces its nodes by this build while the workloads of package workload, the release's command line and
// a program with the release's SDK use the cluster. Package compat has the checks that need no earlier binary.
//
// How to test it: make upgrade.
package upgrade

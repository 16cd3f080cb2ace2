// Package compat checks that this build keeps what earlier releases have promised: their data directories open, and
// their messages, calls and metrics exist. Package upgrade runs an earlier release beside this build.
//
// Each file testdata/format-N.tar.gz is a sample: the directories of a small cluster, as a build of format N has left
// them, and a list of all that was written to it. `make sample` adds the sample of the working tree's format. The keys
// and credentials in a sample protect nothing else.
//
// Each file testdata/files-N.tar.gz has what such a build has written for its users to keep: backups, an export, and the
// cursors of consumers in a cluster of one node. files-0.4.0.tar.gz and later ones also have the states that the three
// SDKs have stored for a device, with their sync tokens.
//
// How to test it: go test ./chaos/suite/compat.
package compat

// Package logdisk tests an engine's direct write-ahead log (package directlog) on a real ext4, which loses its power, fills up
// and hangs. A file system in memory cannot show that the kernel is asked for the right things.
//
// How to run it: make machines, as root.
package logdisk

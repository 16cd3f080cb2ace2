//go:build !linux

package main

// useHugePages does nothing on this system.
func useHugePages() {}

//go:build !linux

package main

import "context"

// useHugePages does nothing on this system.
func useHugePages(context.Context) {}

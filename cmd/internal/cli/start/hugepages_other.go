//go:build !linux

package start

import "context"

// useHugePages does nothing on this system.
func useHugePages(context.Context) {}

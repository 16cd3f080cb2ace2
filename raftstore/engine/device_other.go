//go:build !linux

package engine

import (
	"errors"
	"syscall"
)

// errStructure stands for an error that only Linux has.
const errStructure = syscall.EIO

// setDirect fails: only on Linux does a scrub bypass the page cache.
func setDirect(uintptr, bool) error { return errors.ErrUnsupported }

func evictPages(uintptr, int64, int64) {}

// readCached reads nothing, so each read of a file counts as a wait for the disk.
func readCached(uintptr, []byte, int64) int { return 0 }

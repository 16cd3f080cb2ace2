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

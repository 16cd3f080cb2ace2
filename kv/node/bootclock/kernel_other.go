//go:build !linux

package bootclock

import (
	"errors"
	"log/slog"
)

// JustBooted is false, because only Linux is asked for the state of its clock.
func JustBooted() bool { return false }

// Probe fails on this system.
func Probe() error { return errors.ErrUnsupported }

// Unsettled returns a function that reports false.
func Unsettled(func() error, *slog.Logger) func() bool { return func() bool { return false } }

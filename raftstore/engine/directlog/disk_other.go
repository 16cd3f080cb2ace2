//go:build !linux

package directlog

import "log/slog"

// Disk provides no devices, because they need Linux.
type Disk struct{}

// NewDisk logs that the log is not written directly.
func NewDisk(_ string, log *slog.Logger) *Disk {
	log.Info("the write-ahead log uses the page cache", "reason", "direct writes need Linux")
	return &Disk{}
}

// Open returns nil.
func (*Disk) Open(string) Device { return nil }

// Writes returns 0.
func (*Disk) Writes() uint64 { return 0 }

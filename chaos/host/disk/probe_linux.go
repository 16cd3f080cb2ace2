package disk

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"time"
)

const probeBytes = 16 << 20 // size of the disk that Probe creates

// Probe checks whether this machine supports everything that a Disk needs: loop devices, ext4, and shutting down and
// freezing a file system.
func Probe() error {
	dir, err := os.MkdirTemp("", "vkchaos-probe-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	d, err := New(filepath.Join(dir, "disk"), probeBytes)
	if err != nil {
		return err
	}
	err = cmp.Or(d.Freeze(5*time.Second), d.Thaw(), d.PowerOff())
	if err == nil {
		_, err = d.PowerOn()
	}
	return errors.Join(err, d.Close())
}

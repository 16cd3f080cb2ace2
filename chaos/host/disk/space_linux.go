package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Fill allocates all free space of the disk to one file, until RemoveFiller.
func (d *Disk) Fill() error {
	free, err := d.FreeBytes()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(d.mount, fillerName), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("fill a disk: %w", err)
	}
	defer f.Close()
	s, err := f.Stat()
	if err != nil {
		return err
	}
	// The file's own metadata needs space too, so after ENOSPC retry with 64 KiB less.
	for size := free; size > 0; size -= 64 << 10 {
		err = unix.Fallocate(int(f.Fd()), 0, s.Size(), size)
		if !errors.Is(err, unix.ENOSPC) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("fill a disk: %w", err)
	}
	return nil
}

// RemoveFiller frees the space that Fill took.
func (d *Disk) RemoveFiller() error { return os.RemoveAll(filepath.Join(d.mount, fillerName)) }

// FreeBytes returns the free space of the disk.
func (d *Disk) FreeBytes() (int64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(d.mount, &s); err != nil {
		return 0, err
	}
	return int64(s.Bavail) * s.Bsize, nil
}

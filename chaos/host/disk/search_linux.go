package disk

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Search syncs the disk and counts the occurrences of pattern on all of it: in files, in removed files, and in the
// journal.
func (d *Disk) Search(pattern []byte) (found int, err error) {
	dir, err := os.Open(d.mount)
	if err != nil {
		return 0, err
	}
	if err := errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close()); err != nil {
		return 0, fmt.Errorf("sync a disk: %w", err)
	}
	image, err := unix.Mmap(int(d.image.Fd()), 0, int(d.size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, err
	}
	defer unix.Munmap(image)
	for at := int64(0); ; { // search only the allocated parts of the sparse image
		at, err = d.image.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return found, nil // the rest of the image is a hole
		}
		if err != nil {
			return 0, err
		}
		end, err := d.image.Seek(at, unix.SEEK_HOLE)
		if err != nil {
			return 0, err
		}
		found, at = found+bytes.Count(image[at:end], pattern), end
	}
}

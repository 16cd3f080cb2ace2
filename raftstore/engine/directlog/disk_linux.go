package directlog

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Disk provides the devices for the logs in one directory.
type Disk struct {
	log    *slog.Logger
	off    atomic.Bool // direct writes are not possible
	writes atomic.Uint64
}

// NewDisk chooses the way to write logs in dir, and logs it.
func NewDisk(dir string, log *slog.Logger) *Disk {
	d := &Disk{log: log}
	if err := checkFileSystem(dir); err != nil {
		d.turnOff(err)
		return d
	}
	log.Info("the write-ahead log uses direct writes")
	return d
}

// checkFileSystem accepts the file systems that overwrite blocks in place. Others accept O_DIRECT too, but they ignore it, or
// give each write new blocks. The zeros would then only cost time.
func checkFileSystem(dir string) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return err
	}
	if stat.Type != unix.EXT4_SUPER_MAGIC && stat.Type != unix.XFS_SUPER_MAGIC {
		return errors.New("direct writes need ext4 or XFS")
	}
	return nil
}

func (d *Disk) turnOff(reason error) {
	if !d.off.Swap(true) {
		d.log.Info("the write-ahead log uses the page cache", "reason", reason.Error())
	}
}

// Open returns a device for an existing file, or nil if the file must be written in the ordinary way.
func (d *Disk) Open(path string) Device {
	if d.off.Load() {
		return nil
	}
	file, err := os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT|unix.O_DSYNC, 0)
	if err != nil {
		d.turnOff(err)
		return nil
	}
	return &device{File: file, disk: d}
}

// Writes returns the number of direct writes that have succeeded.
func (d *Disk) Writes() uint64 { return d.writes.Load() }

type device struct {
	*os.File
	disk *Disk
}

// WriteDurably implements Device.
func (f *device) WriteDurably(p []byte, offset int64) error {
	if f.disk.off.Load() {
		return errors.ErrUnsupported
	}
	for done := 0; done < len(p); { // after a short write, the next one tells the reason
		n, err := unix.Pwrite(int(f.Fd()), p[done:], offset+int64(done))
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case done == 0 && (errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported)): // such as for larger blocks
			f.disk.turnOff(&os.PathError{Op: "direct write", Path: f.Name(), Err: err})
			return errors.ErrUnsupported
		case err == nil && n == 0:
			err = io.ErrShortWrite
		}
		if err != nil {
			return &os.PathError{Op: "write", Path: f.Name(), Err: err}
		}
		done += n
	}
	f.disk.writes.Add(1)
	return nil
}

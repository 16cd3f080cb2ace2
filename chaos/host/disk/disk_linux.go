package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	shutdownIoctl   = 0x8004587d // EXT4_IOC_SHUTDOWN
	shutdownNoFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	// commit=600 makes the kernel write the journal every ten minutes instead of every five seconds. So in practice only a
	// sync writes the journal.
	mountOptions = "commit=600"
	unsyncedName = "vkchaos-unsynced" // file that PowerOff writes without a sync
	unsyncedText = "not synced"       // its contents
	fillerName   = "vkchaos-filler"   // file with which Fill takes up the free space
	loopTries    = 20                 // attempts to get a free loop device
)

// Disk is an ext4 file system on a loop device of its own.
type Disk struct {
	image         *os.File  // the image file; unlinked, but still open
	size          int64     // of the image, in bytes
	loop          *os.File  // the loop device
	mount         string    // directory at which the file system is mounted
	watchdog      *exec.Cmd // the watchdog process; nil unless the disk is frozen
	watchdogStdin io.Closer // the watchdog's input; closing it thaws the disk
	down          bool      // true between PowerOff and PowerOn
	options       Options
}

// Options describe a disk that differs from that of New.
type Options struct {
	ImageDir  string // the directory of the image file
	NoJournal bool   // the file system has no journal, so it does not survive PowerOff
}

// New creates a disk of the given size in bytes, creates the directory dir, and mounts the disk there. The sparse image
// file is in the parent directory of dir.
func New(dir string, bytes int64) (*Disk, error) { return NewWith(dir, bytes, Options{}) }

// NewWith is New with options.
func NewWith(dir string, bytes int64, o Options) (d *Disk, err error) {
	d = &Disk{mount: dir, size: bytes, options: o}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return d, err
	}
	if d.image, err = os.CreateTemp(cmp.Or(o.ImageDir, filepath.Dir(dir)), "disk-*.img"); err != nil {
		return d, err
	}
	defer os.Remove(d.image.Name())
	if err := d.image.Truncate(bytes); err != nil {
		return d, err
	}
	if err := d.format(d.image.Name()); err != nil {
		return d, err
	}
	if d.loop, err = attachLoop(d.image); err != nil {
		return d, err
	}
	return d, d.mountDevice()
}

// format creates an empty ext4 file system that reserves no blocks for root.
func (d *Disk) format(path string) error {
	args := []string{"-q", "-F", "-m", "0"}
	if d.options.NoJournal {
		args = append(args, "-O", "^has_journal")
	}
	out, err := exec.Command("mkfs.ext4", append(args, path)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mkfs.ext4: %w: %s", err, out)
	}
	return nil
}

// attachLoop connects the image to a free loop device. The device detaches itself when its last user is gone.
func attachLoop(image *os.File) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	for range loopTries {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}
		loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		err = unix.IoctlLoopConfigure(int(loop.Fd()), &unix.LoopConfig{
			Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR},
		})
		if err == nil {
			return loop, nil
		}
		if err = errors.Join(err, loop.Close()); !errors.Is(err, unix.EBUSY) {
			return nil, fmt.Errorf("attach a loop device: %w", err)
		}
		// EBUSY means that another process took the device first. Try the next free device.
	}
	return nil, errors.New("no free loop device")
}

func (d *Disk) mountDevice() error {
	options := mountOptions
	if d.options.NoJournal {
		options = "noinit_itable" // or the kernel would write the inode tables in the background
	}
	err := unix.Mount(d.loop.Name(), d.mount, "ext4", unix.MS_NOATIME, options)
	if err != nil {
		return fmt.Errorf("mount %s: %w", d.loop.Name(), err)
	}
	d.down = false
	return nil
}

// Unmount unmounts the disk. No process may be using it. Writes to the mount point then go to the parent file system.
func (d *Disk) Unmount() error {
	if err := unix.Unmount(d.mount, 0); err != nil {
		return fmt.Errorf("unmount %s: %w", d.mount, err)
	}
	return nil
}

// Remount removes the files that were written to the mount point since Unmount, and mounts the disk again. No process
// may be using the mount point.
func (d *Disk) Remount() error {
	if d.mounted() {
		return fmt.Errorf("remount %s: already mounted", d.mount)
	}
	return cmp.Or(os.RemoveAll(d.mount), os.Mkdir(d.mount, 0o700), d.mountDevice())
}

// Path returns the directory where the disk is mounted.
func (d *Disk) Path() string { return d.mount }

// Device returns the disk's device number as major:minor.
func (d *Disk) Device() (string, error) {
	var s unix.Stat_t
	if err := unix.Fstat(int(d.loop.Fd()), &s); err != nil {
		return "", err
	}
	return fmt.Sprintf("%d:%d", unix.Major(s.Rdev), unix.Minor(s.Rdev)), nil
}

// Close thaws and unmounts the disk and releases its resources. No process may be using the disk.
func (d *Disk) Close() error {
	errs := []error{d.Thaw()}
	if d.mounted() {
		errs = append(errs, d.Unmount())
	}
	if d.loop != nil {
		errs = append(errs, d.loop.Close())
	}
	if d.image != nil {
		errs = append(errs, d.image.Close())
	}
	return errors.Join(errs...)
}

// mounted reports whether the disk is mounted, by checking whether the mount point and its parent are on different
// devices.
func (d *Disk) mounted() bool {
	var at, parent unix.Stat_t
	if unix.Stat(d.mount, &at) != nil || unix.Stat(filepath.Dir(d.mount), &parent) != nil {
		return false
	}
	return at.Dev != parent.Dev
}

// Reformat replaces the file system by an empty one. No process may be using the disk.
func (d *Disk) Reformat() error {
	if err := d.Unmount(); err != nil {
		return err
	}
	if err := d.format(d.loop.Name()); err != nil {
		return err
	}
	return d.mountDevice()
}

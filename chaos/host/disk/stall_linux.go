package disk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The ioctls of fsfreeze.
const (
	freezeIoctl = 0xc0045877 // FIFREEZE
	thawIoctl   = 0xc0045878 // FITHAW
)

// watchdogScript is a shell script that thaws the file system mounted at $1 after $2 seconds, or as soon as its
// standard input is closed. The kernel closes that input when this program ends.
const watchdogScript = `timeout "$2" cat >/dev/null; exec fsfreeze -u "$1"`

// Freeze blocks all writers until Thaw, or for at most limit.
func (d *Disk) Freeze(limit time.Duration) error {
	if d.watchdogStdin != nil {
		return errors.New("the disk is frozen already")
	}
	seconds := strconv.FormatFloat(limit.Seconds(), 'f', -1, 64)
	d.watchdog = exec.Command("sh", "-c", watchdogScript, "sh", d.mount, seconds)
	d.watchdog.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that it outlives this program
	stdin, err := d.watchdog.StdinPipe()
	if err == nil {
		err = d.watchdog.Start()
	}
	if err != nil {
		return fmt.Errorf("start the watchdog: %w", err)
	}
	d.watchdogStdin = stdin
	if err := d.ioctl(freezeIoctl, 0); err != nil {
		return errors.Join(fmt.Errorf("freeze: %w", err), d.Thaw())
	}
	return nil
}

// Thaw unblocks the writers. It does nothing if the disk is not frozen.
func (d *Disk) Thaw() error {
	if d.watchdogStdin == nil {
		return nil
	}
	err := d.ioctl(thawIoctl, 0)
	if errors.Is(err, unix.EINVAL) {
		err = nil // the watchdog has thawed the disk, or it was never frozen
	}
	err = errors.Join(err, d.watchdogStdin.Close())
	_ = d.watchdog.Wait() // ignore its error: fsfreeze -u fails on a thawed disk
	d.watchdogStdin, d.watchdog = nil, nil
	return err
}

// ioctl sends an ioctl to the file system.
func (d *Disk) ioctl(request uint, argument int) error {
	dir, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.IoctlSetPointerInt(int(dir.Fd()), request, argument)
}

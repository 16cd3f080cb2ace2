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

// watchdog is a shell script that thaws the file system mounted at $1 after $2 seconds, or as soon as its standard
// input is closed. The kernel closes that input when this program ends.
const watchdog = `timeout "$2" cat >/dev/null; exec fsfreeze -u "$1"`

// Freeze blocks all writers until Thaw, or for at most limit.
func (d *Disk) Freeze(limit time.Duration) error {
	if d.input != nil {
		return errors.New("the disk is frozen already")
	}
	in, out, err := os.Pipe()
	if err != nil {
		return err
	}
	defer in.Close()
	seconds := strconv.FormatFloat(limit.Seconds(), 'f', 1, 64)
	d.watch = exec.Command("sh", "-c", watchdog, "sh", d.mount, seconds)
	d.watch.Stdin = in
	d.watch.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that it outlives this program
	if err := d.watch.Start(); err != nil {
		return errors.Join(fmt.Errorf("start the watchdog: %w", err), out.Close())
	}
	d.input = out
	if err := d.control(freezeIoctl, 0); err != nil {
		return errors.Join(fmt.Errorf("freeze: %w", err), d.Thaw())
	}
	return nil
}

// Thaw unblocks the writers. It does nothing if the disk is not frozen.
func (d *Disk) Thaw() error {
	if d.input == nil {
		return nil
	}
	err := d.control(thawIoctl, 0)
	if errors.Is(err, unix.EINVAL) {
		err = nil // the watchdog has thawed the disk, or it was never frozen
	}
	err = errors.Join(err, d.input.Close())
	_ = d.watch.Wait() // fails because the disk is thawed already
	d.input, d.watch = nil, nil
	return err
}

// control sends an ioctl to the file system.
func (d *Disk) control(request uint, argument int) error {
	at, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer at.Close()
	return unix.IoctlSetPointerInt(int(at.Fd()), request, argument)
}

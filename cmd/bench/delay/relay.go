package delay

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	device         = "vkdelay0"
	packetBytesMax = 65535
	heldMax        = 4096 // packets; further ones wait in the device's queue
)

func openTUN() (fd int, err error) {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return 0, err
	}
	if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0); err != nil {
		return 0, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	return fd, unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
}

type heldPacket struct {
	due  time.Time
	data []byte
}

// relay returns each packet of the device to it after the wait, in order. It ends only at an error.
//
// Its system calls bypass Go's scheduler, whose monitor thread would take processor time from the measured programs.
func relay(tun int, wait *atomic.Int64) error {
	runtime.LockOSThread()
	// A network does not wait for a free processor, and a thread of this class has exact timers.
	if err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1, Flags: unix.SCHED_FLAG_RESET_ON_FORK}, 0); err != nil {
		return fmt.Errorf("give the relay real-time priority: %w", err)
	}
	var held []heldPacket
	buffer := make([]byte, packetBytesMax)
	for {
		for ; len(held) > 0 && time.Until(held[0].due) <= 0; held = held[1:] {
			if _, errno := transfer(unix.SYS_WRITE, tun, held[0].data); errno != 0 {
				return fmt.Errorf("pass on a packet: %w", errno)
			}
		}
		if len(held) < heldMax {
			n, errno := transfer(unix.SYS_READ, tun, buffer)
			if errno == 0 {
				held = append(held, heldPacket{time.Now().Add(time.Duration(wait.Load())), bytes.Clone(buffer[:n])})
				continue
			} else if !errors.Is(errno, unix.EAGAIN) {
				return fmt.Errorf("read a packet: %w", errno)
			}
		}
		timeout, event := unix.Timespec{Sec: 1}, unix.PollFd{Fd: int32(tun)}
		if len(held) > 0 {
			timeout = unix.NsecToTimespec(max(0, int64(time.Until(held[0].due))))
		}
		if len(held) < heldMax {
			event.Events = unix.POLLIN
		}
		// An interruption only repeats the loop.
		_, _, _ = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&event)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	}
}

func transfer(call uintptr, fd int, b []byte) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	return int(n), errno
}

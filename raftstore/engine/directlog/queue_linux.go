package directlog

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// errNotSubmitted means that a write has not begun, and must be made in another way.
var errNotSubmitted = errors.New("the kernel has refused an asynchronous write")

// request is struct iocb of linux/aio_abi.h.
type request struct {
	_               uint64    // for the caller
	_               [2]uint32 // a key and flags, whose order depends on the processor
	opcode, _       uint16
	fd              uint32
	address, length uint64
	offset          int64
	_               uint64
	flags, signalFD uint32
}

const (
	opcodeWrite = 1 // IOCB_CMD_PWRITE
	flagSignal  = 1 // IOCB_FLAG_RESFD
)

// event is struct io_event.
type event struct {
	_, _      uint64 // identify the request
	result, _ int64
}

// queue makes one write at a time through Linux's asynchronous I/O. The goroutine waits in Go's network poller, so no thread
// blocks, and the runtime need not pass its processor to another one.
type queue struct {
	signal *os.File // an eventfd, which the kernel raises when a write ends; it is never read, because the poller reports each change
	poller syscall.RawConn

	mu      sync.Mutex // held during a write; the kernel uses the fields below
	context uintptr    // 0 after close
	request request
	list    [1]*request
	buffer  []byte // keeps the bytes alive, and off the stack, which may move
	event   event
}

func newQueue() (*queue, error) {
	// A filter may kill the process for a call that it does not list, and a process cannot read its filter.
	if mode, err := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0); err == nil && mode != unix.SECCOMP_MODE_DISABLED {
		return nil, errors.New("the process has a filter of system calls")
	}
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	q := &queue{signal: os.NewFile(uintptr(fd), "eventfd"), request: request{opcode: opcodeWrite, flags: flagSignal, signalFD: uint32(fd)}}
	q.list[0] = &q.request
	if q.poller, err = q.signal.SyscallConn(); err == nil {
		err = q.signal.SetReadDeadline(time.Time{}) // fails unless the poller has accepted the file
	}
	if err == nil {
		if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&q.context)), 0); errno != 0 {
			err = os.NewSyscallError("io_setup", errno)
		}
	}
	if err != nil {
		return nil, errors.Join(err, q.signal.Close())
	}
	return q, nil
}

// write is pwrite(2), but its error may also match errNotSubmitted.
func (q *queue) write(fd uintptr, p []byte, offset int64) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.buffer = p
	q.request.fd, q.request.offset = uint32(fd), offset
	q.request.address, q.request.length = uint64(uintptr(unsafe.Pointer(&p[0]))), uint64(len(p))
	// This must not be a raw call: it waits if the file system is frozen, or the disk's queue is full (I6).
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, q.context, 1, uintptr(unsafe.Pointer(&q.list))); errno != 0 {
		return 0, fmt.Errorf("%w: %v", errNotSubmitted, errno)
	}
	if err := q.await(); err != nil {
		return 0, fmt.Errorf("wait for an asynchronous write: %v", err) // not wrapped, because no caller may try again
	}
	if q.buffer = nil; q.event.result < 0 {
		return 0, unix.Errno(-q.event.result)
	}
	return int(q.event.result), nil
}

// await returns when the write has ended, and q.event has its result.
func (q *queue) await() (err error) {
	ended := func(uintptr) bool {
		for {
			var noWait unix.Timespec
			n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, q.context, 0, 1,
				uintptr(unsafe.Pointer(&q.event)), uintptr(unsafe.Pointer(&noWait)), 0)
			if errno == 0 {
				return n == 1
			} else if errno != unix.EINTR {
				err = errno
				return true
			}
		}
	}
	pollErr := q.poller.Read(ended)
	return errors.Join(pollErr, err)
}

// close waits for a write in progress. The kernel refuses later ones.
func (q *queue) close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, q.context, 0, 0) // fails only for an unknown context
	q.context = 0
	return q.signal.Close()
}

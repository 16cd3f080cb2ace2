package directlog

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// newDisk returns a Disk with an open device for the file path, and the Disk's log.
func newDisk(t *testing.T) (d *Disk, f Device, path string, log *bytes.Buffer) {
	dir, log := t.TempDir(), new(bytes.Buffer)
	if err := checkFileSystem(dir); err != nil {
		t.Skip("needs ext4 or XFS:", err)
	}
	d, path = NewDisk(dir, slog.New(slog.NewTextHandler(log, nil))), filepath.Join(dir, "1.log")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if f = d.Open(path); f == nil {
		t.Fatalf("no device: %s", log)
	}
	t.Cleanup(func() { _, _ = f.Close(), d.Close() })
	return d, f, path, log
}

func TestOtherFileSystemFallsBack(t *testing.T) {
	var log bytes.Buffer
	d := NewDisk("/proc", slog.New(slog.NewTextHandler(&log, nil)))
	if d.Open("/proc/1.log") != nil || !strings.Contains(log.String(), `uses the page cache" reason="direct writes need ext4 or XFS`) {
		t.Error(&log)
	}
}

// A write that is not aligned is refused like one to a disk with larger blocks.
func TestRefusedWriteFallsBack(t *testing.T) {
	d, f, path, log := newDisk(t)
	err := f.WriteDurably(make([]byte, 100), 1)
	if err == nil {
		t.Skip("needs a file system that does not pass direct writes to the page cache")
	}
	if !errors.Is(err, errors.ErrUnsupported) || d.Open(path) != nil || !strings.Contains(log.String(), "uses the page cache") {
		t.Errorf("%v\n%s", err, log)
	}
}

// writeBlock writes a block through f, and checks the file.
func writeBlock(t *testing.T, f Device, path string, fill byte) {
	t.Helper()
	block := NewWriter(nil, 0, nil, nil).buffer[:blockBytes]
	copy(block, bytes.Repeat([]byte{fill}, blockBytes))
	if err := f.WriteDurably(block, 0); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, block) {
		t.Fatalf("the file lacks the block: %v", err)
	}
}

func TestRefusedSubmissionFallsBack(t *testing.T) {
	d, f, path, log := newDisk(t)
	if d.blocking.Load() {
		t.Skip("needs asynchronous I/O:", log)
	}
	if writeBlock(t, f, path, 1); strings.Contains(log.String(), "blocking") {
		t.Fatal(log)
	}
	d.queue.request.opcode = 999
	writeBlock(t, f, path, 2)
	if writeBlock(t, f, path, 3); strings.Count(log.String(), "blocking direct writes") != 1 || d.Writes() != 3 {
		t.Errorf("%d writes\n%s", d.Writes(), log)
	}
}

// Under a filter, no call of asynchronous I/O is made. This filter would kill the test for the first.
func TestFilterFallsBack(t *testing.T) {
	runtime.LockOSThread() // the thread ends with the test, and the filter with it
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_IO_SETUP, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_KILL_PROCESS},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program))); errno != 0 {
		t.Skip("needs filters of system calls:", errno)
	}
	_, f, path, log := newDisk(t)
	if writeBlock(t, f, path, 1); !strings.Contains(log.String(), `blocking direct writes" reason="the process has a filter`) {
		t.Error(log)
	}
}

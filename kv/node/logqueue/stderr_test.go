package logqueue

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	envRole    = "VIPKV_TEST_LOGQUEUE"
	lineCount  = 1000
	panicsCode = 2
)

// TestProcess is the process of the other tests. Its lines are more than a pipe or a socket holds.
func TestProcess(t *testing.T) {
	if os.Getenv(envRole) == "" {
		return
	}
	if os.Getenv(envRole) != "child of a script" {
		t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
	}
	out, err := UnblockStderr(os.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv(envRole) == "child of a script" {
		return
	}
	q := New(out)
	if os.Getenv(envRole) == "long report" {
		go panic(strings.Repeat("x", 1<<20))
		select {}
	}
	for range lineCount {
		_, _ = q.Write(append(bytes.Repeat([]byte{'x'}, 1000), '\n'))
	}
	for q.Flush(); os.Getenv(envRole) == "all lines" && !q.empty(); {
		q.Flush()
	}
	go panic("the cause")
	select {}
}

func (q *Queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.drained == nil
}

// outputs has a pipe, as a container has, and a socket, as a service of systemd has.
var outputs = map[string]func() (r, w *os.File, err error){"pipe": os.Pipe, "socket": func() (r, w *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	return os.NewFile(uintptr(fds[0]), "r"), os.NewFile(uintptr(fds[1]), "w"), err
}}

// eachOutput runs f with each of the outputs. panics runs the process.
func eachOutput(t *testing.T, f func(t *testing.T, r io.Reader, panics func(role string))) {
	for name, open := range outputs {
		t.Run(name, func(t *testing.T) {
			r, w, err := open()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			f(t, r, func(role string) {
				defer w.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestProcess$")
				cmd.Env, cmd.Stderr = append(os.Environ(), envRole+"="+role, "GOTRACEBACK=single"), w
				if err := cmd.Run(); cmd.ProcessState.ExitCode() != panicsCode {
					t.Errorf("%s: the process has ended with %v", role, err)
				}
			})
		})
	}
}

func TestPanicExitsWhileNobodyReads(t *testing.T) {
	for _, role := range []string{"full log", "long report"} {
		eachOutput(t, func(_ *testing.T, _ io.Reader, panics func(string)) { panics(role) })
	}
}

func TestLateReaderGetsAllLines(t *testing.T) {
	eachOutput(t, func(t *testing.T, r io.Reader, panics func(string)) {
		read := make(chan []byte)
		time.AfterFunc(300*time.Millisecond, func() { text, _ := io.ReadAll(r); read <- text })
		panics("all lines")
		if n := bytes.Count(<-read, []byte("x\n")); n != lineCount {
			t.Errorf("%d of %d lines have arrived", n, lineCount)
		}
	})
}

func TestReportOfAPanicBeginsInTheLog(t *testing.T) {
	eachOutput(t, func(t *testing.T, r io.Reader, panics func(string)) {
		panics("long report")
		if text, err := io.ReadAll(r); !bytes.HasPrefix(text, []byte("panic: xxx")) {
			t.Errorf("%.20q: %v", text, err)
		}
	})
}

func TestOutputOfTheParentStillWaits(t *testing.T) {
	if os.Getpid() == 1 {
		t.Skip("needs another process than 1, whose children count as services")
	}
	for name, open := range outputs {
		r, w, err := open()
		if err != nil {
			t.Fatal(err)
		}
		fd, cmd := w.Fd(), exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProcess$")
		cmd.Env, cmd.Stderr = append(os.Environ(), envRole+"=child of a script"), w
		if err := errors.Join(unix.SetNonblock(int(fd), false), cmd.Run()); err != nil {
			t.Fatal(err)
		}
		if flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0); err != nil || flags&unix.O_NONBLOCK != 0 {
			t.Errorf("%s: the parent's writes no longer wait: %v", name, err)
		}
		r.Close()
		w.Close()
	}
}

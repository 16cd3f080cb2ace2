package logqueue

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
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
	out, err := UnblockStderr()
	if err != nil {
		t.Fatal(err)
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

// eachOutput runs f with a pipe, as a container has, and with a socket, as a service of systemd has. panics runs the process.
func eachOutput(t *testing.T, f func(t *testing.T, r io.Reader, panics func(role string))) {
	for name, open := range map[string]func() (r, w *os.File, err error){"pipe": os.Pipe, "socket": func() (r, w *os.File, err error) {
		fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
		return os.NewFile(uintptr(fds[0]), "r"), os.NewFile(uintptr(fds[1]), "w"), err
	}} {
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

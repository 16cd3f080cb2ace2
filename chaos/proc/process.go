package proc

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/host/sandbox"
)

// killTimeout is how long a process may take to end after SIGKILL.
const killTimeout = time.Minute

// Process is one process of the product. On Linux, it is killed when the program that started it exits or
// crashes.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
}

// Spec describes a process to start.
type Spec struct {
	Binary string
	Args   []string
	Env    []string // added to this program's environment
	Log    string   // file to which the output is appended; its directory must exist
	// Enter, when set, moves the calling thread into namespaces and control groups. Start calls it on a dedicated
	// thread (sandbox.InThread) and starts the process from that thread, so the process inherits them.
	Enter func() error
}

// Start starts the process.
func (s Spec) Start() (*Process, error) {
	out, err := os.OpenFile(s.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the log file of a process: %w", err)
	}
	p := &Process{cmd: exec.Command(s.Binary, s.Args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = out, out
	// A demo must not save its context among the user's.
	p.cmd.Env = append(append(os.Environ(), "VIPKV_CONTEXT_FILE="+s.Log+".contexts"), s.Env...)
	p.cmd.SysProcAttr = attributes()
	started := make(chan error, 1)
	run := func() error {
		defer out.Close()
		var err error
		if s.Enter != nil {
			err = s.Enter()
		}
		if err == nil {
			err = p.cmd.Start()
		}
		started <- err
		if err == nil {
			_ = p.cmd.Wait() // the result is in ProcessState
			close(p.done)
		}
		return err
	}
	// The kernel kills the child when the thread that started it ends, so this thread waits for the child.
	go func() { _ = sandbox.InThread(run) }() // run sends its error on the channel
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Binary, err)
	}
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not ended yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits, up to the time limit, for the process to exit and returns its exit code, or -1 if a signal ended it. If
// the process is still running, Wait returns an error.
func (p *Process) Wait(limit time.Duration) (code int, err error) {
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-time.After(limit):
		return 0, fmt.Errorf("process %d is still running after %v", p.PID(), limit)
	}
}

// Signal sends a signal. It returns an error if the process has ended.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("signal %v to process %d: %w", s, p.PID(), err)
	}
	return nil
}

// Kill kills the process by SIGKILL and waits until it has ended. It does nothing if the process has ended already.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	_, err := p.Wait(killTimeout)
	return err
}

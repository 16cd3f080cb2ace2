package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	demoStopTimeout  = 15 * time.Second // time from SIGTERM to SIGKILL
	demoRestartAfter = 2 * time.Second
)

// Event reports the start or the end of a node's process.
type Event struct {
	Event string `json:"event"` // started, restarted, exited, stopped
	Node  int    `json:"node"`
	PID   int    `json:"pid"`
	Code  int    `json:"code,omitempty"` // exit code, for "exited"; -1: ended by a signal
	Site  string `json:"site,omitempty"` // east or west, with --standby
}

// demoChild runs the process of one node and restarts it.
type demoChild struct {
	node         int
	exe          string
	args         []string
	log          string        // path of the node's log file
	restartDelay time.Duration // delay before a restart; 0: no restart
	report       func(Event)
}

// run starts the process, and restarts it when it ends. When ctx ends, run stops the process and waits for it to exit.
// If the node rejects its arguments or its data directory, a restart would not help, so run returns an error.
func (c *demoChild) run(ctx context.Context) error {
	// Linux stops the child when the thread that started it exits (see cli.ChildAttributes). Locking the thread to this
	// goroutine keeps the thread alive as long as the child runs.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	event := "started"
	for {
		code, err := c.runOnce(ctx, event)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if code == cli.ExitUsage || code == cli.ExitDirectory {
			return cli.Failf(code, "see its log: "+c.log, "node %d cannot run: exit code %d", c.node, code)
		}
		if c.restartDelay == 0 {
			return nil
		}
		event = "restarted"
		if (wait.Real{}).Sleep(ctx, c.restartDelay) != nil {
			return nil
		}
	}
}

// runOnce starts the process, reports the start as the given event, waits for the process to exit, and returns its exit
// code.
func (c *demoChild) runOnce(ctx context.Context, event string) (code int, err error) {
	log, err := os.OpenFile(c.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open the log of node %d: %w", c.node, err)
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, c.exe, c.args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), start.EnvNoClockWait+"=1")
	cmd.SysProcAttr = cli.ChildAttributes()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = demoStopTimeout
	if err := cmd.Start(); err != nil {
		if ctx.Err() != nil {
			return 0, nil
		}
		return 0, fmt.Errorf("start node %d: %w", c.node, err)
	}
	c.report(Event{Event: event, Node: c.node, PID: cmd.Process.Pid})
	err = cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) && ctx.Err() == nil {
		return 0, fmt.Errorf("wait for node %d: %w", c.node, err)
	}
	code = cmd.ProcessState.ExitCode()
	if ctx.Err() == nil {
		c.report(Event{Event: "exited", Node: c.node, PID: cmd.Process.Pid, Code: code})
	}
	return code, nil
}

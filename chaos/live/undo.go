package live

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

const (
	commandTimeout  = 30 * time.Second // timeout of one command of a driver
	recoveryTimeout = 60 * time.Second // for a node or the cluster to recover from a fault
	undoAttempts    = 3                // before a run gives up on an undo
	outputMax       = 400              // bytes of a command's output that are kept
)

// Undo ends one fault. It is idempotent, and it is plain data, so that another process can read it from the journal and
// carry it out. Its steps are ResumeProcess, Run and AwaitListening, in this order. Each step is optional.
type Undo struct {
	Text          string     `json:"text"`               // describes the undo
	ResumeProcess *ProcessID `json:"continue,omitempty"` // gets SIGCONT, unless it has ended
	Run           []string   `json:"run,omitempty"`      // a command with its arguments
	// SkipRunIfListening is an address. If a process listens there already, Run is skipped.
	SkipRunIfListening string `json:"unless,omitempty"`
	// Detach starts Run in the background and does not wait for it. It is set for commands that start a node.
	Detach bool `json:"detach,omitempty"`
	// AwaitListening is an address. The undo waits until a process listens there.
	AwaitListening string `json:"await,omitempty"`
}

// Do carries out the undo.
func (u *Undo) Do(ctx context.Context) error {
	if u.ResumeProcess != nil {
		if err := u.ResumeProcess.signal(syscall.SIGCONT); err != nil && !errors.Is(err, errGone) {
			return fmt.Errorf("%s: %w", u.Text, err)
		}
	}
	if addr := u.SkipRunIfListening; len(u.Run) > 0 && (addr == "" || !observe.Listens(ctx, addr)) {
		start := runCommand
		if u.Detach {
			start = startDetached
		}
		if _, err := start(ctx, u.Run); err != nil {
			return fmt.Errorf("%s: %w", u.Text, err)
		}
	}
	listens := func() bool { return observe.Listens(ctx, u.AwaitListening) }
	if u.AwaitListening != "" && !observe.Poll(ctx, recoveryTimeout, listens) {
		return fmt.Errorf("%s: nothing listens at %s", u.Text, u.AwaitListening)
	}
	return nil
}

// runCommand runs argv to its end and returns its output, shortened to outputMax bytes.
func runCommand(ctx context.Context, argv []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	text := strings.TrimSpace(string(out[:min(len(out), outputMax)]))
	// ErrWaitDelay means that the command succeeded, but a process that it started keeps the output open.
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil && text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	return text, err
}

// startDetached starts argv in a Unix session of its own, discards its output, and does not wait for its end.
func startDetached(_ context.Context, argv []string) (string, error) {
	cmd := inOwnSession(argv)
	if err := cmd.Start(); err != nil {
		return "", err
	}
	go func() { _ = cmd.Wait() }() // ends with the node; its exit code does not matter here
	return "", nil
}

// inOwnSession returns a command that runs in a new Unix session, so that Ctrl-C in the terminal does not reach it.
func inOwnSession(argv []string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

package live

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

const (
	killTimeout = 10 * time.Second // for a process to end after SIGKILL
	stopTimeout = 30 * time.Second // for a graceful shutdown
)

// Processes sends signals to node processes on this host. It finds a node's process by the node's client address, so
// it needs no list of PIDs that could be out of date.
type Processes struct {
	// Start holds the shell commands that restart nodes, by node id. The key "default" is for all other nodes. The
	// commands can use the variables described at Template. A node without a command must be restarted from outside, for
	// example by systemd.
	Start map[string]string `yaml:"start"`
}

// Name implements Driver.
func (*Processes) Name() string { return "processes" }

// Can implements Driver.
func (*Processes) Can(fault string) bool {
	return fault == "kill" || fault == "restart" || fault == "pause"
}

// Prepare implements Driver. It finds the node's process.
func (d *Processes) Prepare(_ context.Context, req FaultRequest) (Injection, error) {
	p, err := findListener(req.Node.ClientAddress)
	if err != nil {
		return Injection{}, fmt.Errorf("%v: %w", req.Node, err)
	}
	if req.Fault == "pause" {
		return d.pause(p), nil
	}
	signal, name, timeout := syscall.SIGKILL, "KILL", killTimeout
	if req.Fault == "restart" {
		signal, name, timeout = syscall.SIGTERM, "TERM", stopTimeout
	}
	undo, err := d.restartUndo(req)
	if err != nil {
		return Injection{}, err
	}
	ended := func() bool {
		_, err := p.state()
		return errors.Is(err, errGone)
	}
	return Injection{
		Text: fmt.Sprintf("kill -%s %d", name, p.PID),
		Undo: undo,
		Inject: func(ctx context.Context) error {
			// Wait even if the run is interrupted: the undo does not start a node that still listens.
			ctx = context.WithoutCancel(ctx)
			if err := p.signal(signal); err != nil || observe.Poll(ctx, timeout, ended) {
				return err
			}
			return fmt.Errorf("process %d still runs", p.PID)
		},
		Effective: func(context.Context) (bool, string) {
			if !ended() {
				return false, fmt.Sprintf("process %d still runs", p.PID)
			}
			return true, fmt.Sprintf("process %d has ended", p.PID)
		},
	}, nil
}

func (d *Processes) pause(p ProcessID) Injection {
	return Injection{
		Text:   fmt.Sprintf("kill -STOP %d", p.PID),
		Undo:   Undo{Text: fmt.Sprintf("kill -CONT %d", p.PID), ResumeProcess: &p},
		Inject: func(context.Context) error { return p.signal(syscall.SIGSTOP) },
		Effective: func(context.Context) (bool, string) {
			state, err := p.state()
			if err != nil {
				return false, err.Error()
			}
			return state == 'T', fmt.Sprintf("process %d is in state %c", p.PID, state)
		},
	}
}

// restartUndo returns the undo that brings the node back.
func (d *Processes) restartUndo(req FaultRequest) (Undo, error) {
	undo := Undo{AwaitListening: req.Node.ClientAddress,
		Text: fmt.Sprintf("wait until %v is started again", req.Node)}
	text, ok := d.Start[fmt.Sprint(req.Node.ID)]
	if !ok {
		text = d.Start["default"]
	}
	if text == "" {
		return undo, nil
	}
	rendered, err := render("start", text, req)
	if err != nil {
		return undo, err
	}
	undo.Text, undo.Run = rendered, []string{"sh", "-c", rendered}
	undo.SkipRunIfListening, undo.Detach = req.Node.ClientAddress, true
	return undo, nil
}

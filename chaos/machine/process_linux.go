package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/vipkv/vipkv/chaos/observe"
)

// exitBySignal is the exit code of a process that a signal has ended.
const exitBySignal = -1

// kill ends the processes by SIGKILL.
func kill(_ context.Context, in *injection) error {
	return in.endWith(syscall.SIGKILL, exitBySignal)
}

// terminate shuts the processes down by SIGTERM.
func terminate(_ context.Context, in *injection) error { return in.endWith(syscall.SIGTERM, 0) }

// endWith sends a signal to the processes, holds the fault, and checks that they have exited with the given code.
func (in *injection) endWith(s syscall.Signal, code int) error {
	if err := in.c.Signal(s, in.nodes...); err != nil {
		return err
	}
	in.hold()
	err := in.c.WaitEnded(code, in.nodes...)
	in.setEffect(err == nil, "%d processes were %v, and ended with code %d", len(in.nodes), s, code)
	return err
}

// suspend stops a process by SIGSTOP, and continues it later.
func suspend(_ context.Context, in *injection) error {
	if err := in.c.Pause(in.node); err != nil {
		return err
	}
	err := in.holdForEffect(func() error {
		stopped, all := in.countThreads("T")
		in.setEffect(stopped > 0 && stopped == all, "%d of %d threads were stopped", stopped, all)
		return nil
	})
	return errors.Join(err, in.c.Resume(in.node))
}

// losePower first pauses all processes, so that none reacts to a failing disk, then cuts the disks' power,
// and then kills the processes.
func losePower(ctx context.Context, in *injection) error {
	if err := in.c.Signal(syscall.SIGSTOP, in.nodes...); err != nil {
		return err
	}
	for _, n := range in.nodes {
		if err := in.c.machines[n].disk.PowerOff(); err != nil {
			return fmt.Errorf("node %d: %w", n, err)
		}
	}
	if err := kill(ctx, in); err != nil {
		return err
	}
	for _, n := range in.nodes {
		evidence, err := in.c.machines[n].disk.PowerOn()
		if err != nil {
			return fmt.Errorf("node %d: %w", n, err)
		}
		in.setEffect(true, "%s", evidence)
	}
	return nil
}

// restartEach stops the nodes by SIGTERM and starts them again, one by one.
func restartEach(ctx context.Context, in *injection) error {
	for _, n := range in.nodes {
		if err := cmp.Or(in.c.Stop(n), in.c.Start(n)); err != nil {
			return err
		}
		time.Sleep(observe.ReportAgeMax) // until then, the cluster may report an outdated state
		if err := in.c.WaitReady(ctx); err != nil {
			return err
		}
	}
	in.hold()
	in.setEffect(true, "%d processes exited with code 0 and were restarted", len(in.nodes))
	return nil
}

// countThreads counts the node's threads in a state (D: waiting for a disk, T: stopped), and all its threads.
func (in *injection) countThreads(state string) (inState, all int) {
	threads, _ := procfs.AllThreads(in.c.Process(in.node).PID()) // none if the process has ended
	for _, t := range threads {
		if stat, err := t.Stat(); err == nil && stat.State == state {
			inState++
		}
	}
	return inState, len(threads)
}

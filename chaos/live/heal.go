package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

const (
	guardPollInterval = 500 * time.Millisecond // interval at which the guard reads the journal
	guardGrace        = 15 * time.Second       // the guard undoes a fault that is this long overdue
)

// Heal undoes the pending faults of a journal, the newest first, and records each as closed. If an undo fails, its
// fault stays pending, and the others are undone anyway. Heal is idempotent. During the run it fails with ErrInUse.
func Heal(ctx context.Context, path string, log io.Writer) error {
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	j, pending, err := lockJournal(path)
	if err != nil {
		return err
	}
	if len(pending) == 0 {
		fmt.Fprintln(log, "nothing to undo")
	}
	var errs []error
	for i := len(pending) - 1; i >= 0; i-- {
		errs = append(errs, undoOne(ctx, j, &pending[i], log))
	}
	return errors.Join(append(errs, j.Close())...)
}

func undoOne(ctx context.Context, j *Journal, o *PendingFault, log io.Writer) error {
	if err := o.Undo.Do(ctx); err != nil {
		fmt.Fprintf(log, "%s on %s is NOT undone: %v\n", o.Fault, o.Target, err)
		return fmt.Errorf("undo %s on %s: %w", o.Fault, o.Target, err)
	}
	fmt.Fprintf(log, "%s on %s is undone: %s\n", o.Fault, o.Target, o.Undo.Text)
	return j.End(o.ID, "healed")
}

// Guard watches a run from another process. While the run lives, Guard undoes faults that have lasted guardGrace longer
// than planned, in case the run hangs. When the run dies, Guard undoes all faults that are left. parent is a pipe that
// the run holds open, so EOF means that the run has ended. Guard returns after the run has ended, or when ctx ends.
func Guard(ctx context.Context, path string, parent io.Reader, log io.Writer) error {
	gone := make(chan struct{})
	go func() { // ends with the run, because the kernel then closes the pipe
		_, _ = io.Copy(io.Discard, parent)
		close(gone)
	}()
	undone := map[int]bool{}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-gone:
			return healRemaining(ctx, path, log)
		case <-time.After(guardPollInterval):
			if err := healOverdue(ctx, path, undone, log); err != nil {
				fmt.Fprintf(log, "guard: %v\n", err)
			}
		}
	}
}

// healRemaining undoes the faults that are left. It waits while another process has locked the journal.
func healRemaining(ctx context.Context, path string, log io.Writer) error {
	for {
		pending, err := ReadJournal(path)
		if err != nil || len(pending) == 0 {
			return err
		}
		if err := Heal(ctx, path, log); !errors.Is(err, ErrInUse) {
			return err
		}
		if err := observe.Sleep(ctx, guardPollInterval); err != nil {
			return err
		}
	}
}

// healOverdue undoes overdue faults without closing them in the journal, because the run has the journal locked. If the
// run resumes, it undoes these faults a second time, which is harmless (I2). undone holds the ids of the faults that
// earlier calls have undone.
func healOverdue(ctx context.Context, path string, undone map[int]bool, log io.Writer) error {
	pending, err := ReadJournal(path)
	if err != nil {
		return err
	}
	var errs []error
	for _, o := range pending {
		if undone[o.ID] || time.Since(o.Until) < guardGrace {
			continue
		}
		fmt.Fprintf(log, "guard: %s on %s is overdue, undoing it: %s\n", o.Fault, o.Target, o.Undo.Text)
		err := o.Undo.Do(ctx)
		undone[o.ID], errs = err == nil, append(errs, err)
	}
	return errors.Join(errs...)
}

// startGuard starts the guard process, if the run has one. The guard finishes when its standard input is closed, which
// also happens if this process dies. stop closes the run's journal, closes that input, and waits for the guard. The
// journal must be closed first: if an undo has failed, the guard needs the journal's lock to retry it.
func (r *run) startGuard() (stop func() error, err error) {
	if len(r.o.Guard) == 0 {
		return r.journal.Close, nil
	}
	cmd := inOwnSession(r.o.Guard)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the guard: %w", err), r.journal.Close())
	}
	return func() error {
		closeErr := r.journal.Close()
		err := errors.Join(stdin.Close(), cmd.Wait())
		if err != nil {
			err = fmt.Errorf("the guard process failed: %w: %s", err, strings.TrimSpace(stderr.String()))
		}
		return errors.Join(closeErr, err)
	}, nil
}

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const failurePauseMax = 30 * time.Second

// FailurePolicy says what a consumer does if its function fails, or writes what the cluster refuses, such as too large
// a value or a stranger's message. The consumer sends the same batch again, until it has failed Attempts times. Then it halves the batch until one
// change is left, and processes the others. When that change has failed Attempts times too, the consumer skips it, sends
// it to the dead-letter stream, or returns a *BatchError.
//
// Errors that any batch would get, such as an unreachable cluster or a full quota, do not count. But the consumer cannot
// tell that of the function's own errors: while a receiver is down, Skip skips change after change. To end the consumer
// from the function, cancel its context.
type FailurePolicy struct {
	// Attempts is how often a batch is tried. 0: without end, so no change is ever passed over.
	Attempts int
	// Pause is the pause after the first failure. It doubles up to 30 s. Default: 1 s.
	Pause time.Duration
	// Skip passes over a change that keeps failing.
	Skip bool
	// DeadLetter is a stream outside the target. A change that keeps failing is appended to it as a DeadLetter, in the
	// transaction that moves the cursor.
	DeadLetter string
	// Report, if not nil, is called for each failure after which the consumer goes on.
	Report func(*BatchError)
}

func (p *FailurePolicy) check(t Target) error {
	_, byPrefix := t.message.GetKind().(*vipkvpb.WatchTarget_StreamPrefix)
	switch {
	case p.Attempts < 0 || p.Pause < 0:
		return rpcerr.Invalid("failure policy", "must not have negative attempts or pauses")
	case p.Skip && p.DeadLetter != "":
		return rpcerr.Invalid("failure policy", "must choose between Skip and DeadLetter")
	case p.Attempts == 0 && (p.Skip || p.DeadLetter != ""):
		return rpcerr.Invalid("failure policy", "needs Attempts for Skip or DeadLetter")
	case p.DeadLetter == "":
	case p.DeadLetter == string(t.message.GetStream()), byPrefix && strings.HasPrefix(p.DeadLetter, string(t.message.GetStreamPrefix())):
		return rpcerr.Invalid("dead-letter stream", "must lie outside the streams that the consumer reads")
	}
	return nil
}

// FailureAction is what a consumer does after a failure.
type FailureAction int

// The actions.
const (
	FailureRetry      FailureAction = iota + 1 // it sends the same changes again
	FailureSplit                               // it sends them in smaller batches
	FailureSkip                                // it has skipped the change
	FailureDeadLetter                          // it has appended the change to the dead-letter stream
	FailureStop                                // it returns the error, and its cursor stays before the change
)

// BatchError is a failure of a consumer's batch.
type BatchError struct {
	Changes  []Change // for ConsumeRecords: an append for each record
	Attempts int      // how often these changes have failed
	Err      error    // of the last attempt
	Action   FailureAction
	Pause    time.Duration // before a retry, if it is known
}

// Error names the first changes of the batch, without their values.
func (e *BatchError) Error() string {
	const namedMax = 3
	var names []string
	for _, c := range e.Changes[:min(len(e.Changes), namedMax)] {
		names = append(names, c.name())
	}
	what := strings.Join(names, ", ")
	if more := len(e.Changes) - namedMax; more > 0 {
		what += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("attempt %d at [%s] has failed: %v", e.Attempts, what, e.Err)
}

func (e *BatchError) Unwrap() error { return e.Err }

// name identifies a change for a person.
func (c Change) name() string {
	switch {
	case c.Stream == "":
		return fmt.Sprintf("%s %q version %d", c.Kind, c.Key, c.Version)
	case c.Kind == ChangeAnnotation:
		return fmt.Sprintf("%s %q record %d", c.Kind, c.Stream, c.Annotation.Seq)
	case c.Member.User != "":
		return fmt.Sprintf("%s %q user %q", c.Kind, c.Stream, c.Member.User)
	case c.Record.Seq == 0:
		return fmt.Sprintf("%s %q", c.Kind, c.Stream)
	}
	return fmt.Sprintf("%s %q record %d", c.Kind, c.Stream, c.Record.Seq)
}

// limit returns the size of the next batch.
func (cs *consumer) limit() int { return cmp.Or(cs.narrowedTo, cs.o.Limit, consumeLimitDefault) }

// deliver commits the writes of f for a batch together with the position after it, and follows the failure policy. If it
// splits the batch, it returns nil and leaves the cursor. The checks run last in each transaction.
func (cs *consumer) deliver(ctx context.Context, batch []Change, position []byte, f func(*Tx) error, checks ...func() error) error {
	start := cs.c.startCall() // of all attempts
	commit := func(f func(*Tx) error) error {
		return cs.commit(ctx, position, func(tx *Tx) error {
			tx.start = start
			if err := f(tx); err != nil {
				return consumerError{err}
			}
			for _, check := range checks {
				if err := check(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	for attempt := 1; ; attempt++ {
		err := commit(f)
		if err == nil {
			cs.widen()
		}
		if err == nil || cs.o.OnFailure == nil || ctx.Err() != nil {
			return err
		}
		failure := cs.failureOf(err, batch, attempt)
		if failure == nil {
			return err
		}
		if failure.Action != FailureRetry {
			return cs.giveUp(failure, commit)
		}
		cs.report(failure)
		if err := cs.c.opts.World.Wait.Sleep(ctx, failure.Pause); err != nil {
			return err
		}
		if err := cs.renew(ctx); err != nil {
			return err
		}
	}
}

// widen doubles the limit after a success, until it is the usual one again.
func (cs *consumer) widen() {
	if cs.narrowedTo *= 2; cs.narrowedTo >= cmp.Or(cs.o.Limit, consumeLimitDefault) {
		cs.narrowedTo = 0
	}
}

// failureOf applies the policy to the error of an attempt. It returns nil if the batch is not to blame.
func (cs *consumer) failureOf(err error, batch []Change, attempt int) *BatchError {
	p := cs.o.OnFailure
	own, isOwn := errors.AsType[consumerError](err)
	failure := &BatchError{Changes: batch, Attempts: attempt, Err: cmp.Or(own.error, err), Action: FailureRetry}
	switch {
	case isOwn && cs.isTransient(own.error): // run tries again
		cs.report(failure)
		return nil
	case isOwn && refusesEveryBatch(err), !isOwn && !refusesWrites(err):
		return nil
	case p.Attempts == 0 || attempt < p.Attempts && (len(batch) == 1 || cs.narrowedTo == 0):
		first := cmp.Or(p.Pause, time.Second)
		failure.Pause = max(first, min(min(first, failurePauseMax)<<min(attempt-1, 20), failurePauseMax))
	case len(batch) > 1:
		failure.Action = FailureSplit
	case p.Skip:
		failure.Action = FailureSkip
	case p.DeadLetter != "":
		failure.Action = FailureDeadLetter
	default:
		failure.Action = FailureStop
	}
	return failure
}

// refusesEveryBatch reports whether an error says that the tenant cannot work at all.
func refusesEveryBatch(err error) bool {
	typed, _ := errors.AsType[rpcerr.Error](err)
	switch typed.(type) {
	case *rpcerr.TenantStateError, *rpcerr.KeyUnavailableError, *rpcerr.QuotaFullError, *rpcerr.DiskFullError:
		return true
	}
	return status.Code(err) == codes.Unauthenticated
}

// refusesWrites reports whether a commit has failed because of what it was to write.
func refusesWrites(err error) bool {
	typed, _ := errors.AsType[rpcerr.Error](err)
	switch typed.(type) {
	case *rpcerr.InvalidArgumentError, *rpcerr.TooLargeError, *rpcerr.NotNumberError, *rpcerr.StreamConflictError,
		*rpcerr.NotMemberError, *rpcerr.ReadOnlyError:
		return !isAmbiguous(err)
	}
	return false
}

// giveUp carries out an action other than FailureRetry. commit moves the cursor past the batch.
func (cs *consumer) giveUp(failure *BatchError, commit func(func(*Tx) error) error) error {
	switch failure.Action {
	case FailureStop:
		return consumerError{failure}
	case FailureSplit:
		cs.narrowedTo = len(failure.Changes) / 2
		cs.report(failure)
		return nil
	}
	err := commit(func(tx *Tx) error {
		if failure.Action == FailureSkip {
			return nil
		}
		records, err := deadLetterRecords(cs.o.Cursor, failure)
		tx.Append(cs.o.OnFailure.DeadLetter, records...)
		return err
	})
	if err != nil {
		return fmt.Errorf("pass over %s: %w", failure.Changes[0].name(), err)
	}
	cs.widen()
	cs.report(failure)
	return nil
}

func (cs *consumer) report(failure *BatchError) {
	if report := cs.o.OnFailure.Report; report != nil {
		report(failure)
	}
}

package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// attemptsDefault is the value of --attempts with --skip-failed or --dead-letter.
const attemptsDefault = 5

// consumeFlags are the flags of `vipkv watch` for a durable consumer.
type consumeFlags struct {
	cursor, command string
	batch           int
	hold            time.Duration
	resync          bool
	onFailure       client.FailurePolicy
}

func (w *consumeFlags) register(f *pflag.FlagSet) {
	f.StringVar(&w.cursor, "cursor", "", "keep the position in this key")
	f.StringVar(&w.command, "exec", "", "shell command that gets the changes on its standard input; needs --cursor")
	f.IntVar(&w.batch, "batch", 100, "with --cursor: maximum number of changes in a batch")
	f.DurationVar(&w.hold, "hold", 0, "with --cursor: how far the consumer may fall behind, up to 7d (default: the setting consumer-hold)")
	f.BoolVar(&w.resync, "resync", false, "with --cursor: after a gap, go on with the keys and records that exist and were not processed")
	f.IntVar(&w.onFailure.Attempts, "attempts", 0,
		"with --exec: give up on a change after this many failures (default: never, or 5 with --skip-failed or --dead-letter)")
	f.BoolVar(&w.onFailure.Skip, "skip-failed", false, "with --exec: skip a change that keeps failing")
	f.StringVar(&w.onFailure.DeadLetter, "dead-letter", "", "with --exec: append a change that keeps failing to this stream, and go on")
}

// check checks the flags against each other, and fills in the default of --attempts.
func (w *consumeFlags) check(f *pflag.FlagSet) error {
	p := &w.onFailure
	switch {
	case w.cursor == "" && (f.Changed("hold") || w.resync):
		return cli.Usagef("for example --cursor cursors/mine", "--hold and --resync need --cursor")
	case w.command == "" && (f.Changed("attempts") || f.Changed("dead-letter") || p.Skip):
		return cli.Usagef("", "--attempts, --skip-failed and --dead-letter need --exec")
	case f.Changed("hold") && (w.hold < time.Second || w.hold > 7*24*time.Hour):
		return cli.Usagef("", "--hold must be between 1s and 7d")
	case f.Changed("attempts") && p.Attempts < 1:
		return cli.Usagef("without the flag, a batch is tried without end", "--attempts must be at least 1")
	case f.Changed("dead-letter") && p.DeadLetter == "":
		return cli.Usagef("", "--dead-letter needs the name of a stream")
	case p.Skip && p.DeadLetter != "":
		return cli.Usagef("--dead-letter also moves past the change", "--skip-failed cannot be combined with --dead-letter")
	}
	if p.Attempts == 0 && (p.Skip || p.DeadLetter != "") {
		p.Attempts = attemptsDefault
	}
	return nil
}

func consume(ctx context.Context, a *cli.App, cl *client.Client, t client.Target, w *watchFlags) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	o := client.ConsumeOptions{Cursor: []byte(w.cursor), InitialState: w.InitialState, Limit: w.batch, Hold: w.hold,
		Resync: w.resync, Warn: func(err error) { a.Note("warning: " + err.Error()) }}
	if w.command != "" {
		o.OnFailure = &w.onFailure
		o.OnFailure.Report = func(e *client.BatchError) { a.Note(fmt.Sprintf("--exec: %v; %s", e, w.describeAction(e))) }
	}
	err := cl.Consume(ctx, t, o, func(_ *client.Tx, changes []client.Change) error {
		if w.command == "" {
			return printChanges(a, changes)
		}
		err := feedCommand(ctx, a, w.command, changes)
		if _, unusable := errors.AsType[*cli.Error](err); unusable {
			stop()
		}
		return err
	})
	if _, failed := errors.AsType[*client.BatchError](err); failed {
		return cli.Failf(cli.ExitOther, "the cursor stays before this change; --skip-failed or --dead-letter STREAM moves past it", "--exec: %w", err)
	}
	if _, gap := errors.AsType[*rpcerr.GapError](err); !gap {
		return err
	}
	hint := "--resync goes on with the keys and records that exist and were not processed, but misses deletions"
	if w.resync {
		hint = "--resync needs the cursor, and a cluster that has finished its upgrade from 0.3.0"
	}
	return cli.Failf(cli.ExitNotFound, hint+"; to start anew, run vipkv kv del "+cli.Quote(o.Cursor), "%w", err)
}

func (w *consumeFlags) describeAction(e *client.BatchError) string {
	switch e.Action {
	case client.FailureSplit:
		return "the changes are sent again in smaller batches"
	case client.FailureSkip:
		return "the change was skipped"
	case client.FailureDeadLetter:
		return "the change was appended to the stream " + cli.Quote([]byte(w.onFailure.DeadLetter))
	}
	return "the same changes are sent again in " + e.Pause.String()
}

// feedCommand runs a shell command with the changes on its standard input. The error is a *cli.Error if the command
// cannot be run at all.
func feedCommand(ctx context.Context, a *cli.App, command string, changes []client.Change) error {
	const cannotRun, notFound = 126, 127 // the shell's exit codes
	var input bytes.Buffer
	if err := printChanges(&cli.App{Out: &input, JSON: true}, changes); err != nil {
		return err
	}
	c := exec.CommandContext(ctx, "sh", "-c", command)
	c.Stdin, c.Stdout, c.Stderr, c.WaitDelay = &input, a.Out, a.Err, time.Second
	err := c.Run()
	switch code := c.ProcessState.ExitCode(); {
	case code == 0:
		return nil
	case c.ProcessState == nil || code == cannotRun || code == notFound:
		return cli.Usagef("the cursor has not moved", "--exec: the command cannot be run: %v", err)
	}
	return err
}

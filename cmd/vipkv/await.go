package main

import (
	"context"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	awaitPoll = 300 * time.Millisecond
	// awaitPatience is how long awaitProgress bears with a cluster that does not answer.
	awaitPatience = time.Minute
)

// progress is the state of a change that the cluster makes in the background.
type progress struct {
	done        bool
	part, whole uint64 // how much of the bar is filled
	text        string
	detail      string // changes often, so only the bar and errors show it
}

// awaitProgress calls poll until the change is done, or for waitMax if that is not 0. On a terminal it shows a progress
// bar. Elsewhere it prints each new text to standard error, except with --json. hint explains what happens after the
// command has given up.
func (a *app) awaitProgress(ctx context.Context, waitMax time.Duration, hint string, poll func() (progress, error)) error {
	defer a.showProgress("")
	began, answered, shown := time.Now(), time.Now(), progress{}
	for {
		now, err := poll()
		if code, _ := explain(err); err != nil && ctx.Err() == nil {
			if code != exitUnavailable || time.Since(answered) > awaitPatience {
				return err
			}
			now = progress{part: shown.part, whole: shown.whole, text: "the cluster does not answer", detail: err.Error()}
		} else {
			answered = time.Now()
		}
		if now.done {
			return nil
		}
		line := strings.TrimSuffix(now.text+"; "+now.detail, "; ")
		if waitMax != 0 && time.Since(began) > waitMax {
			return failf(exitUnavailable, hint, "not done after %v: %s", waitMax, line)
		}
		if width := a.terminalWidth(); width > 0 {
			bar := []rune(progressBar(now.part, now.whole) + line)
			a.showProgress(string(bar[:min(len(bar), width-1)]))
		} else if now.text != shown.text && !a.json && ctx.Err() == nil {
			a.note(now.text)
		}
		shown = now
		if err := (wait.Real{}).Sleep(ctx, awaitPoll); err != nil {
			return failf(exitOther, hint, "stopped waiting: %w", err)
		}
	}
}

// terminalWidth returns the columns of standard error, or 0 if it is no terminal.
func (a *app) terminalWidth() int {
	f, ok := a.err.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0
	}
	if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
		return width
	}
	return 80
}

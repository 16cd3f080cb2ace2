package cli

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
	// awaitPatience is how long AwaitProgress bears with a cluster that does not answer.
	awaitPatience = time.Minute
)

// Progress is the state of a change that the cluster makes in the background.
type Progress struct {
	Done        bool
	Part, Whole uint64 // how much of the bar is filled
	Text        string
	Detail      string // changes often, so only the bar and errors show it
}

// AwaitProgress calls poll until the change is done, or for waitMax if that is not 0. On a terminal it shows a progress
// bar. Elsewhere it prints each new text to standard error, except with --json. hint explains what happens after the
// command has given up.
func (a *App) AwaitProgress(ctx context.Context, waitMax time.Duration, hint string, poll func() (Progress, error)) error {
	defer a.ShowProgress("")
	began, answered, shown := time.Now(), time.Now(), Progress{}
	for {
		now, err := poll()
		if code, _ := Explain(err); err != nil && ctx.Err() == nil {
			if code != ExitUnavailable || time.Since(answered) > awaitPatience {
				return err
			}
			now = Progress{Part: shown.Part, Whole: shown.Whole, Text: "the cluster does not answer", Detail: err.Error()}
		} else {
			answered = time.Now()
		}
		if now.Done {
			return nil
		}
		line := strings.TrimSuffix(now.Text+"; "+now.Detail, "; ")
		if waitMax != 0 && time.Since(began) > waitMax {
			return Failf(ExitUnavailable, hint, "not done after %v: %s", waitMax, line)
		}
		if width := a.terminalWidth(); width > 0 {
			bar := []rune(ProgressBar(now.Part, now.Whole) + line)
			a.ShowProgress(string(bar[:min(len(bar), width-1)]))
		} else if now.Text != shown.Text && !a.JSON && ctx.Err() == nil {
			a.Note(now.Text)
		}
		shown = now
		if err := (wait.Real{}).Sleep(ctx, awaitPoll); err != nil {
			return Failf(ExitOther, hint, "stopped waiting: %w", err)
		}
	}
}

// terminalWidth returns the columns of standard error, or 0 if it is no terminal.
func (a *App) terminalWidth() int {
	f, ok := a.Err.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0
	}
	if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
		return width
	}
	return 80
}

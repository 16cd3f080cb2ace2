package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/term"

	"github.com/vipkv/vipkv/proto/printable"
	"github.com/vipkv/vipkv/proto/wait"
)

// ShowProgress replaces the current line of standard error with text, if standard error is a terminal.
func (a *App) ShowProgress(text string) {
	if f, ok := a.Err.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		fmt.Fprint(f, "\r\x1b[K", printable.Line(text))
	}
}

// ShowEvery shows a line of progress until stop is called. stop may be called more than once.
func (a *App) ShowEvery(line func() string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for (wait.Real{}).Sleep(ctx, 200*time.Millisecond) == nil {
			a.ShowProgress(line())
		}
		a.ShowProgress("")
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// ProgressBar draws a share with its percentage. It returns nothing if the whole is unknown.
func ProgressBar(part, whole uint64) string {
	const width = 20
	if whole == 0 {
		return ""
	}
	return fmt.Sprintf("[%-*s] %3d%%  ", width, strings.Repeat("=", int(min(part, whole)*width/whole)), min(part, whole)*100/whole)
}

// ByteCounter counts the bytes that are written to it.
type ByteCounter struct{ N atomic.Uint64 }

func (c *ByteCounter) Write(p []byte) (int, error) {
	c.N.Add(uint64(len(p)))
	return len(p), nil
}

// ShowBytes shows how many bytes were written to w, until stop is called.
func (a *App) ShowBytes() (w io.Writer, stop func()) {
	c := new(ByteCounter)
	return c, a.ShowEvery(func() string { return Size(c.N.Load()) })
}

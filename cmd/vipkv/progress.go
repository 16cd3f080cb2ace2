package main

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

// showProgress replaces the current line of standard error with text, if standard error is a terminal.
func (a *app) showProgress(text string) {
	if f, ok := a.err.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		fmt.Fprint(f, "\r\x1b[K", printable.Line(text))
	}
}

// showEvery shows a line of progress until stop is called. stop may be called more than once.
func (a *app) showEvery(line func() string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for (wait.Real{}).Sleep(ctx, 200*time.Millisecond) == nil {
			a.showProgress(line())
		}
		a.showProgress("")
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// progressBar draws a share with its percentage. It returns nothing if the whole is unknown.
func progressBar(part, whole uint64) string {
	const width = 20
	if whole == 0 {
		return ""
	}
	return fmt.Sprintf("[%-*s] %3d%%  ", width, strings.Repeat("=", int(min(part, whole)*width/whole)), min(part, whole)*100/whole)
}

// byteCounter counts the bytes that are written to it.
type byteCounter struct{ n atomic.Uint64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.n.Add(uint64(len(p)))
	return len(p), nil
}

// showBytes shows how many bytes were written to w, until stop is called.
func (a *app) showBytes() (w io.Writer, stop func()) {
	c := new(byteCounter)
	return c, a.showEvery(func() string { return size(c.n.Load()) })
}

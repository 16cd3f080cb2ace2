//go:build integration

package browsertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// stepTimeout bounds each step, so that a page that hangs fails its test.
const stepTimeout = time.Minute

// Browser is a headless Chromium with one tab and a profile of its own. Its methods end the test if they fail, so only
// the test's goroutine may call them.
type Browser struct {
	t   testing.TB
	tab context.Context

	mu struct {
		sync.Mutex
		urls       map[network.RequestID]string
		faults     []string
		preflights int
	}
}

// Start starts the program chromium from PATH, which ends with the test. The browser makes no requests of its own, and
// can reach only loopback.
func Start(t testing.TB, more ...chromedp.ExecAllocatorOption) *Browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("this test needs Debian's package chromium: %v", err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.DisableGPU,
		chromedp.StartTimeout(stepTimeout),
		chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-domain-reliability", true),
		chromedp.Flag("no-pings", true),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("hide-scrollbars", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"))
	b := &Browser{t: t}
	b.mu.urls = map[network.RequestID]string{}
	process, stop := chromedp.NewExecAllocator(context.Background(), append(options, more...)...)
	t.Cleanup(stop)
	tab, closeTab := chromedp.NewContext(process, chromedp.WithListener(b.observe))
	t.Cleanup(closeTab)
	b.tab = tab
	// The first call starts the browser, which lives as long as that call's context.
	if err := chromedp.Do(tab, chromedp.EmulateViewport(1440, 900)); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	return b
}

func (b *Browser) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	fault := func(format string, args ...any) { b.mu.faults = append(b.mu.faults, fmt.Sprintf(format, args...)) }
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		text := e.ExceptionDetails.Text
		if thrown := e.ExceptionDetails.Exception; thrown != nil {
			text += " " + thrown.Description
		}
		fault("script error: %s", text)
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" && len(e.Args) > 0 {
			fault("console.error: %s%s", e.Args[0].Value, e.Args[0].Description)
		}
	case *cdplog.EventEntryAdded:
		if e.Entry.Level == "error" && e.Entry.Source != "network" {
			fault("%s error: %s", e.Entry.Source, e.Entry.Text)
		}
	case *page.EventJavascriptDialogOpening:
		fault("a script opened a dialog: %s", e.Message)
	case *network.EventRequestWillBeSent:
		b.mu.urls[e.RequestID] = e.Request.URL
		if e.Request.Method == "OPTIONS" {
			b.mu.preflights++
		}
	case *network.EventResponseReceived:
		if e.Response.Status >= 400 {
			fault("status %d: %s", e.Response.Status, e.Response.URL)
		}
	case *network.EventLoadingFailed:
		if !e.Canceled {
			fault("failed request: %s: %s", b.mu.urls[e.RequestID], e.ErrorText)
		}
	}
}

// Faults returns the script errors, violations of the content policy, dialogs and failed requests so far.
func (b *Browser) Faults() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.mu.faults)
}

// Preflights returns the number of preflight requests (CORS) so far.
func (b *Browser) Preflights() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.preflights
}

// Do runs actions of chromedp, such as Click and SendKeys.
func (b *Browser) Do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, "an action", chromedp.Steps(steps...))
}

func run[T any](b *Browser, what string, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.tab, stepTimeout)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatalf("%s: %v; faults: %q", what, err, b.Faults())
	}
	return result
}

// Open loads a page.
func (b *Browser) Open(url string) {
	b.t.Helper()
	run(b, "open "+url, chromedp.Navigate(url))
}

// Eval returns the value of a JavaScript expression.
func Eval[T any](b *Browser, expression string) T {
	b.t.Helper()
	return run(b, expression, chromedp.Evaluate[T](expression))
}

// Text returns the visible text of the first element that matches a CSS selector, or "" if there is none.
func (b *Browser) Text(selector string) string {
	b.t.Helper()
	return Eval[string](b, fmt.Sprintf("document.querySelector(%q)?.innerText ?? ''", selector))
}

// Wait waits until a JavaScript expression is truthy, on this page or on one that replaces it meanwhile.
func (b *Browser) Wait(limit time.Duration, expression string) {
	b.t.Helper()
	for deadline := time.Now().Add(limit); !run(b, expression, holds(expression)); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatalf("not true after %v: %s\nfaults: %q\nthe page says:\n%s", limit, expression, b.Faults(), b.Text("body"))
		}
	}
}

// holds tells whether an expression is truthy. A page that is replaced while it is asked, as after a form, gives no
// answer, and that counts as false. The protocol has no code of its own for this case.
func holds(expression string) chromedp.Action[bool] {
	return func(ctx context.Context, target *chromedp.Target) (bool, error) {
		truthy, err := chromedp.Evaluate[bool]("Boolean("+expression+")")(ctx, target)
		if e, ok := errors.AsType[*cdproto.Error](err); ok && e.Message == "Inspected target navigated or closed" {
			return false, nil
		}
		return truthy, err
	}
}

// Picture saves the whole page as NAME.png in the directory that VIPKV_PICTURES names. Without that variable it does
// nothing.
func (b *Browser) Picture(name string) {
	b.t.Helper()
	dir := os.Getenv("VIPKV_PICTURES")
	if dir == "" {
		return
	}
	png := run(b, "take a picture", chromedp.FullScreenshot(100))
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

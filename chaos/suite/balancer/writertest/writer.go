// Package writertest runs a program that writes and watches through one of the SDKs, and checks its records.
package writertest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

// Patience bounds each wait. Only a failure takes this long.
const Patience = 2 * time.Minute

// A Program appends the records "1", "2" and so on to a stream, and watches that stream. It prints "appended SEQ" for each
// acknowledgement, and "watched BODY" for each change. When stop ends, it completes its append and returns.
type Program func(stop context.Context, stream string, out io.Writer) error

// Command returns the Program of a command that takes the stream as its last argument, and stops when its input ends.
func Command(endpoint, credential string, args ...string) Program {
	return func(stop context.Context, stream string, out io.Writer) error {
		var log strings.Builder
		cmd := exec.CommandContext(stop, args[0], args[1:]...)
		cmd.Args = append(cmd.Args, stream)
		cmd.Env = append(os.Environ(), "VIPKV_ENDPOINTS="+endpoint, "VIPKV_CREDENTIAL="+credential)
		cmd.Stdout, cmd.Stderr = out, &log
		in, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		cmd.Cancel, cmd.WaitDelay = in.Close, Patience/4
		if err := cmd.Run(); cmd.ProcessState == nil || !cmd.ProcessState.Success() {
			return fmt.Errorf("%w\n%s", err, &log)
		}
		return nil
	}
}

// Writer runs a Program, and fails the test if a call fails, or if a record is lost or doubled.
type Writer struct {
	Stream string

	t     testing.TB
	stop  context.CancelFunc
	ended chan struct{}

	mu    sync.Mutex
	times map[string][]time.Time // of the lines, by their first word
}

// Start starts a program on a new stream. It ends with Finish, or with the test.
func Start(t testing.TB, stream string, program Program) *Writer {
	ctx, stop := context.WithCancel(t.Context())
	w := &Writer{Stream: stream, t: t, stop: stop, ended: make(chan struct{}), times: map[string][]time.Time{}}
	in, out := io.Pipe()
	go func() { _ = out.CloseWithError(program(ctx, stream, out)) }()
	go w.read(in)
	t.Cleanup(func() { <-w.ended })
	return w
}

func (w *Writer) read(in io.Reader) {
	defer close(w.ended)
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		kind, number, _ := strings.Cut(lines.Text(), " ")
		w.mu.Lock()
		w.times[kind] = append(w.times[kind], time.Now())
		want := len(w.times[kind])
		w.mu.Unlock()
		if number != strconv.Itoa(want) {
			w.t.Errorf("%s: %s, want %d", w.Stream, lines.Text(), want)
			w.stop()
		}
	}
	if err := lines.Err(); err != nil {
		w.t.Errorf("%s: %v", w.Stream, err)
	}
}

func (w *Writer) counts() (appended, watched int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.times["appended"]), len(w.times["watched"])
}

// AwaitProgress waits until some more records have been appended, and the watch has delivered them.
func (w *Writer) AwaitProgress() {
	w.t.Helper()
	before, _ := w.counts()
	var appended, watched int
	done := func() bool {
		select {
		case <-w.ended:
			w.t.Fatalf("%s: the program has ended", w.Stream)
		default:
		}
		appended, watched = w.counts()
		return min(appended, watched) >= before+5
	}
	if !observe.Poll(w.t.Context(), Patience, done) {
		w.t.Fatalf("%s: no progress from %d records: %d are appended, and %d watched", w.Stream, before, appended, watched)
	}
}

// Pauses returns the longest times after since without an acknowledged append, and without a change from the watch.
func (w *Writer) Pauses(since time.Time) (appends, watch time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := func(times []time.Time) (pause time.Duration) {
		last := since
		for _, at := range times {
			if at.After(last) {
				pause, last = max(pause, at.Sub(last)), at
			}
		}
		return pause.Round(100 * time.Millisecond)
	}
	return longest(w.times["appended"]), longest(w.times["watched"])
}

// Finish stops the program, and checks through c that the stream has exactly the acknowledged records.
func (w *Writer) Finish(c *client.Client) {
	w.t.Helper()
	w.stop()
	<-w.ended
	stored := 0
	for r, err := range c.Records(w.t.Context(), w.Stream, client.ReadOptions{}) {
		if stored++; err != nil || string(r.Body) != strconv.Itoa(stored) {
			w.t.Fatalf("%s: record %d is %q: %v", w.Stream, stored, r.Body, err)
		}
	}
	if appended, _ := w.counts(); stored != appended {
		w.t.Errorf("%s has %d records, but %d were acknowledged", w.Stream, stored, appended)
	}
}

package logqueue

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// reader takes lines once open is closed.
type reader struct {
	open  chan struct{}
	err   error
	lines []string
}

func (r *reader) Write(line []byte) (int, error) {
	<-r.open
	if r.err != nil {
		return 0, r.err
	}
	r.lines = append(r.lines, string(line))
	return len(line), nil
}

func TestHealthyReaderGetsAllLinesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{open: make(chan struct{})}
		close(r.open)
		q := New(r)
		for i := range 10_000 {
			fmt.Fprint(q, i)
		}
		q.Flush()
		if len(r.lines) != 10_000 || q.Dropped() != 0 {
			t.Fatalf("%d lines arrived, and %d were dropped", len(r.lines), q.Dropped())
		}
		for i, line := range r.lines {
			if line != fmt.Sprint(i) {
				t.Fatalf("line %d is %q", i, line)
			}
		}
	})
}

func TestBlockedReaderCostsTheOldestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{open: make(chan struct{})}
		q, began := New(r), time.Now()
		fmt.Fprint(q, "first")
		synctest.Wait()
		const fit = bytesMax / 1024
		for i := range fit + 7 {
			fmt.Fprintf(q, "%-1024d", i)
		}
		if q.Flush(); time.Since(began) != flushTimeout || q.Dropped() != 7 {
			t.Errorf("took %v, and dropped %d lines", time.Since(began), q.Dropped())
		}
		close(r.open)
		q.Flush()
		if len(r.lines) != 2+fit || !strings.HasSuffix(r.lines[1], " lines=7\n") || !strings.HasPrefix(r.lines[2], "7 ") {
			t.Errorf("got %d lines, which begin with %.120q", len(r.lines), r.lines[:3])
		}
	})
}

func TestFullDiskCostsItsLines(t *testing.T) {
	r := &reader{open: make(chan struct{}), err: syscall.ENOSPC}
	close(r.open)
	synctest.Test(t, func(t *testing.T) {
		q := New(r)
		for _, line := range []string{"a", "b"} {
			fmt.Fprint(q, line)
			q.Flush()
		}
		r.err = nil
		fmt.Fprint(q, "c")
		if q.Flush(); q.Dropped() != 2 || len(r.lines) != 2 || !strings.HasSuffix(r.lines[0], " lines=2\n") || r.lines[1] != "c" {
			t.Errorf("dropped %d lines, and wrote %q", q.Dropped(), r.lines)
		}
	})
}

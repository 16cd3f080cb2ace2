// Package logqueue keeps a log's reader from blocking the program that logs.
//
// A write to a pipe blocks when its reader stops, as journald or a container runtime may, and code logs while it holds locks.
// So a Queue accepts each line at once, and one goroutine writes the lines out in order. A full queue drops its oldest lines,
// because the newest ones say why a program has ended.
package logqueue

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// bytesMax bounds the lines that wait. As many bytes again may be on their way out.
	bytesMax = 2 << 20
	// flushTimeout is how long an exit waits for the reader.
	flushTimeout = 2 * time.Second
)

// Queue is an io.Writer that never blocks. Each call of Write is a line. It is safe for concurrent use.
type Queue struct {
	out     io.Writer
	dropped atomic.Uint64
	noted   uint64 // the dropped lines that the log has reported; owned by drain

	mu struct { // never held across I/O
		sync.Mutex
		lines   [][]byte
		bytes   int
		drained chan struct{} // closed when drain ends; nil while it does not run
	}
}

// New returns a queue before out. It runs a goroutine only while it has lines.
func New(out io.Writer) *Queue { return &Queue{out: out} }

// Write queues a line. It never fails.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.mu.lines) > 0 && q.mu.bytes+len(line) > bytesMax {
		q.mu.bytes -= len(q.mu.lines[0])
		q.mu.lines[0], q.mu.lines = nil, q.mu.lines[1:]
		q.dropped.Add(1)
	}
	q.mu.lines, q.mu.bytes = append(q.mu.lines, bytes.Clone(line)), q.mu.bytes+len(line)
	if q.mu.drained == nil {
		q.mu.drained = make(chan struct{})
		go q.drain() // ends when the queue is empty
	}
	return len(line), nil
}

// Dropped returns the number of lines that found no room, or whose write failed.
func (q *Queue) Dropped() uint64 { return q.dropped.Load() }

// Flush waits until the queue is empty, for at most two seconds.
func (q *Queue) Flush() {
	q.mu.Lock()
	drained := q.mu.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(flushTimeout):
	}
}

func (q *Queue) drain() {
	for lines := q.take(); lines != nil; lines = q.take() {
		q.noteGap()
		for _, line := range lines {
			if _, err := q.out.Write(line); err != nil {
				q.dropped.Add(1)
			}
		}
	}
}

// take returns all lines. If there are none, it returns nil, and the next Write starts drain again.
func (q *Queue) take() (lines [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	lines, q.mu.lines, q.mu.bytes = q.mu.lines, nil, 0
	if lines == nil {
		close(q.mu.drained)
		q.mu.drained = nil
	}
	return lines
}

// noteGap tells the reader how many lines are missing at this place.
func (q *Queue) noteGap() {
	dropped := q.dropped.Load()
	if dropped == q.noted {
		return
	}
	var line bytes.Buffer
	slog.New(slog.NewTextHandler(&line, nil)).Warn("log lines were dropped, because the log did not take them", "lines", dropped-q.noted)
	if _, err := q.out.Write(line.Bytes()); err == nil {
		q.noted = dropped
	}
}

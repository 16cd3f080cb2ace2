package importer

import (
	"io"
	"sync"
	"time"
)

// inputClock runs only while the import waits for its input. A worker's queue also runs dry while the reader waits for another
// worker. If it took that for a silent pipe, its many short appends would hold up the reader in turn, and so on until the file ends.
// So backlogs age by this clock. It is safe for concurrent use.
type inputClock struct {
	mu     sync.Mutex
	waited time.Duration // in the reads that have returned
	since  time.Time     // the start of the current read, or zero
}

func (c *inputClock) now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() {
		return c.waited
	}
	return c.waited + time.Since(c.since)
}

func (c *inputClock) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.since = time.Now()
}

func (c *inputClock) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waited, c.since = c.waited+time.Since(c.since), time.Time{}
}

// clockedInput runs a clock during its reads.
type clockedInput struct {
	file  io.Reader
	clock *inputClock
}

func (in clockedInput) Read(p []byte) (int, error) {
	in.clock.start()
	defer in.clock.stop()
	return in.file.Read(p)
}

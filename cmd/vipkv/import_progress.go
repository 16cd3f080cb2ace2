package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/kv/operate/importer"
)

// importWithProgress runs the import. If standard error is a terminal, it shows a progress bar. bytes is the length of
// the file, or 0 if that is unknown.
func (a *app) importWithProgress(ctx context.Context, cfg importer.Config, file io.Reader, bytes int64) (importer.Summary, error) {
	counted := &countingReader{r: file}
	cfg.Progress = new(atomic.Uint64)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		started := time.Now()
		t := time.NewTicker(200 * time.Millisecond)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				a.showProgress(progressLine(counted.n.Load(), bytes, cfg.Progress.Load(), time.Since(started)))
			case <-stop:
				a.showProgress("")
				return
			}
		}
	})
	summary, err := importer.Run(ctx, cfg, counted)
	close(stop)
	wg.Wait()
	return summary, err
}

// progressLine returns the progress bar. The filled part of the bar shows the share of the file that was read.
func progressLine(read, total int64, messages uint64, elapsed time.Duration) string {
	count := fmt.Sprintf("%d messages  %.0f/s", messages, float64(messages)/max(elapsed.Seconds(), 0.001))
	if total == 0 {
		return count
	}
	const width = 30
	full := int(min(read, total) * width / total)
	bar := make([]byte, width)
	for i := range bar {
		bar[i] = ' '
		if i < full {
			bar[i] = '='
		}
	}
	return fmt.Sprintf("[%s] %3d%%  %s", bar, min(read, total)*100/total, count)
}

// countingReader counts the bytes that are read from r.
type countingReader struct {
	r io.Reader
	n atomic.Int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n.Add(int64(n))
	return n, err
}

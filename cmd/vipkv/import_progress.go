package main

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/kv/operate/importer"
)

// importWithProgress runs the import. If standard error is a terminal, it shows a progress bar. bytes is the length of
// the file, or 0 if that is unknown.
func (a *app) importWithProgress(ctx context.Context, cfg importer.Config, file io.Reader, bytes int64) (importer.Summary, error) {
	counted := new(byteCounter)
	cfg.Progress = new(atomic.Uint64)
	began := time.Now()
	defer a.showEvery(func() string {
		messages := cfg.Progress.Load()
		return fmt.Sprintf("%s%d messages  %.0f/s", progressBar(counted.n.Load(), uint64(bytes)), messages,
			float64(messages)/time.Since(began).Seconds())
	})()
	return importer.Run(ctx, cfg, io.TeeReader(file, counted))
}

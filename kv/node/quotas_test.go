package node

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

func TestStoppingNodeWarnsOnlyOfWhatItHasLost(t *testing.T) {
	hangs := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for lost, flushes := range map[string][2]func(context.Context) error{
		"usage":   {hangs, context.Context.Err},
		"reports": {context.Context.Err, hangs},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			flushAround(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), func() {}, flushes[0], flushes[1])
			if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), lost) {
				t.Errorf("only the %s could not be written, and the log is %q", lost, log.String())
			}
		})
	}
}

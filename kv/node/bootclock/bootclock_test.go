package bootclock

import (
	"log/slog"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestOnlyALongStopWaitsForNTP(t *testing.T) {
	for name, c := range map[string]struct{ stop, synchronisedAfter, want time.Duration }{
		"a clock that is ahead": {8 * time.Hour, 10 * time.Second, 10 * time.Second},
		"a month without NTP":   {720 * time.Hour, time.Hour, waitMax},
		"a synchronised clock":  {720 * time.Hour, 0, 0},
		"a reboot":              {3 * time.Minute, time.Hour, 0},
		"a new node":            {0, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, data := time.Now(), fstest.MapFS{}
			if c.stop != 0 {
				data["store/log"] = &fstest.MapFile{ModTime: began.Add(-c.stop)}
				data["table"] = &fstest.MapFile{ModTime: began.AddDate(-1, 0, 0)}
			}
			Await(t.Context(), data, func() bool { return time.Since(began) < c.synchronisedAfter }, slog.New(slog.DiscardHandler))
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: waited %v, want %v", name, got, c.want)
			}
		})
	}
}

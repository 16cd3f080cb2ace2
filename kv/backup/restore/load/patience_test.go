package load

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestPatienceGrowsWithTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			code          codes.Code
			worked, waits time.Duration
		}{
			{codes.Unavailable, time.Second, 0},
			{codes.Unavailable, time.Hour, 6 * time.Minute},
			{codes.DeadlineExceeded, 24 * time.Hour, patienceMax},
			{codes.DataLoss, time.Hour, 0},
			{codes.OK, time.Hour, 0},
		} {
			now := time.Now()
			_, err := Patiently(t.Context(), now.Add(-c.worked), func() (int, error) { return 0, status.Error(c.code, "") })
			if status.Code(err) != c.code || time.Since(now) != c.waits {
				t.Errorf("%v: %v after %v", c, err, time.Since(now))
			}
		}
	})
}

// A frozen node makes a call wait for its whole timeout, which is longer than the patience of a short load.
func TestCallThatTimesOutIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for timeouts, want := range map[int]codes.Code{1: codes.OK, 1000: codes.DeadlineExceeded} {
			calls := 0
			_, err := Patiently(t.Context(), time.Now(), func() (int, error) {
				if calls++; calls > timeouts {
					return 0, nil
				}
				time.Sleep(30 * time.Second)
				return 0, status.Error(codes.DeadlineExceeded, "")
			})
			if status.Code(err) != want || calls != 2 {
				t.Errorf("%d timeouts: %v after %d calls", timeouts, err, calls)
			}
		}
	})
}

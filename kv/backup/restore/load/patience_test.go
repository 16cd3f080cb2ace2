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

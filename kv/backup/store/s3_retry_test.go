package store

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
)

func TestARequestOutlastsAnOutageOfMinutes(t *testing.T) {
	for _, c := range []struct {
		name     string
		answered bool
		status   int
		outage   time.Duration
		succeeds bool
	}{
		{"an outage within the limit", true, http.StatusServiceUnavailable, 9 * time.Minute, true},
		{"a longer one", true, http.StatusServiceUnavailable, 11 * time.Minute, false},
		{"a server that has never answered", false, http.StatusBadGateway, time.Minute, false},
		{"a denial", true, http.StatusForbidden, time.Second, false},
		{"a full server", true, http.StatusInsufficientStorage, time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, end := &retrier{limit: 10 * time.Minute}, time.Now().Add(c.outage)
			r.answered.Store(c.answered)
			err := r.retry(t.Context(), func() error {
				if time.Now().Before(end) {
					return minio.ErrorResponse{StatusCode: c.status}
				}
				return nil
			})
			if (err == nil) != c.succeeds {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
}

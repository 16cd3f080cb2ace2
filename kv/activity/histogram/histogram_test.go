package histogram

import (
	"testing"
	"time"
)

func TestBucketsHoldTheirDurations(t *testing.T) {
	for d := time.Duration(0); d < 2*time.Minute; d += d/50 + 300 {
		b, ms := bucketOf(d), float64(d)/1e6
		if low, high := bucketStartMs(b), bucketStartMs(b+1); ms < low || ms >= high || b >= 4 && high > low*1.2501 {
			t.Fatalf("%v is in bucket %d, from %v to %v ms", d, b, low, high)
		}
	}
}

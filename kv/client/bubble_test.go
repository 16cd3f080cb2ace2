package client

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// raced says that the race detector runs.
var raced bool

// InBubble is synctest.Test, on one processor if the race detector runs. Go gives all timers of a bubble one state in the detector, which
// crashes if two processors fire them at once (go.dev/issue/78156). It finds races by the order of events, so it needs no second processor.
func InBubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raced {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, f)
}

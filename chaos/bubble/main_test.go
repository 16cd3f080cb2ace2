package bubble_test

import (
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
)

func inBubble(t *testing.T, scenario func(t *testing.T)) {
	t.Helper()
	bubbletest.Run(t, scenario)
}

// must ends the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

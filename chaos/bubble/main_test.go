package bubble_test

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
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

func options(t *testing.T) bubble.Options {
	t.Helper()
	return bubbletest.Options(t)
}

// sure returns a function that returns v, or ends the test if there was an error.
func sure[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return v
	}
}

func errorOf[T any](_ T, err error) error { return err }

func fails(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want %q", err, want)
	}
}

// Package sandboxtest skips tests that the machine does not support, or fails them if CHAOS_REQUIRE=1 is set.
package sandboxtest

import (
	"testing"

	"github.com/vipkv/vipkv/chaos/host/sandbox"
)

// Need lets the test continue if it runs in a sandbox and probe succeeds. Otherwise it skips the test with the reason,
// or fails it if CHAOS_REQUIRE=1 is set. capability names the feature that probe checks, for the message.
func Need(t testing.TB, capability string, probe func() error) {
	t.Helper()
	err := sandbox.Missing()
	if err == nil {
		err = probe()
	}
	switch {
	case err == nil:
	case sandbox.Required():
		t.Fatalf("CHAOS_REQUIRE is set, and this machine does not support %s: %v", capability, err)
	default:
		t.Skipf("needs %s, which this machine does not support: %v", capability, err)
	}
}

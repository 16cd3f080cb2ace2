package start

import "testing"

func TestWaitForTheClockCanBeTurnedOff(t *testing.T) {
	for value, want := range map[string]bool{"": true, "0": true, "1": false} {
		t.Setenv(EnvNoClockWait, value)
		asked := false
		awaitClock(t.Context(), NodeConfig{Data: t.TempDir()}, func() bool { asked = true; return false })
		if asked != want {
			t.Errorf("with %q, the clock was checked: %v", value, asked)
		}
	}
}

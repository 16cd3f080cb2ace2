package logqueue

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"
)

func TestReportsSurviveRestartsUntilTheyAreTooMany(t *testing.T) {
	defer func() { _ = debug.SetCrashOutput(nil, debug.CrashOptions{}) }()
	for size, want := range map[int64]string{crashBytesMax - 1: "", crashBytesMax: ".old"} {
		path := filepath.Join(t.TempDir(), "crash.log")
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size), KeepCrashes(path)); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path + want); err != nil || info.Size() != size {
			t.Errorf("%d bytes of reports are not in crash.log%s: %v", size, want, err)
		}
	}
}

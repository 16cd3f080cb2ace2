package logqueue

import (
	"os"
	"runtime/debug"
)

// crashBytesMax is the size from which a start sets the file of reports aside.
const crashBytesMax = 16 << 20

// KeepCrashes makes Go's runtime also append the report of a panic or a fatal signal to a file. The report has the stacks of all
// goroutines, and after UnblockStderr, even a healthy reader misses parts of it unless it keeps up all the time.
func KeepCrashes(path string) error {
	if info, err := os.Stat(path); err == nil && info.Size() >= crashBytesMax {
		if err := os.Rename(path, path+".old"); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // the runtime has its own descriptor
	return debug.SetCrashOutput(f, debug.CrashOptions{})
}

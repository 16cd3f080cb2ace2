package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/host/limits"
)

// Main calls run in a sandbox and returns its exit code. To do so, Main starts this program a second time, in new
// namespaces. If no sandbox can be created, Main calls run in this process. Call Main first in main or TestMain.
func Main(run func() int) int {
	if Inside() {
		return run()
	}
	if os.Geteuid() != 0 {
		return runOutside(run, "the program does not run as root")
	}
	if err := limits.Sweep(); err != nil {
		return runOutside(run, err.Error())
	}
	dir, err := os.MkdirTemp("", "vkchaos-")
	if err != nil {
		return runOutside(run, err.Error())
	}
	code, err := runInside(dir)
	// The inner program and its mounts are gone now.
	if cleanupErr := errors.Join(os.RemoveAll(dir), limits.Sweep()); cleanupErr != nil {
		fmt.Fprintln(os.Stderr, "sandbox: clean up:", cleanupErr)
		return max(code, 1)
	}
	if err != nil {
		return runOutside(run, err.Error())
	}
	return code
}

// runInside starts this program in new namespaces and waits for its end. The new process keeps its temporary files in
// dir.
func runInside(dir string) (code int, err error) {
	runtime.LockOSThread() // because the kernel kills the child when the thread that started it ends
	defer runtime.UnlockOSThread()
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = append(os.Environ(), insideEnv+"="+inside, "TMPDIR="+dir)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Unshareflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, // mounts are private
		Pdeathsig:    syscall.SIGKILL,
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	defer close(signals)
	defer signal.Stop(signals)
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	go func() { // ends with runInside
		for s := range signals {
			_ = cmd.Process.Signal(s) // fails if the child has ended
		}
	}()
	if err := cmd.Wait(); cmd.ProcessState == nil {
		return 0, err
	}
	if code = cmd.ProcessState.ExitCode(); code < 0 {
		fmt.Fprintln(os.Stderr, "sandbox:", cmd.ProcessState)
		code = 2 // a signal has ended the child
	}
	return code, nil
}

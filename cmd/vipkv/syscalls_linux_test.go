package main

import (
	"bufio"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
)

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// systemServiceCalls returns the names of the calls that SystemCallFilter=@system-service allows.
func systemServiceCalls(t *testing.T) []string {
	_, list, _ := strings.Cut(textOf(t, "testdata/system-service.txt"), "\n")
	return strings.Fields(list)
}

// A test under the filter sees only the calls that it provokes. This one reads the source of all packages that a node uses.
func TestSourceMakesOnlyCallsOfSystemServices(t *testing.T) {
	plain := func(name string) string {
		return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "SYS_"), "_", ""))
	}
	allowed := map[string]bool{}
	for _, call := range systemServiceCalls(t) {
		allowed[plain(call)] = true
	}
	// These functions make a call of another name. Those with getpid make none, or name theirs by a constant.
	callOf := map[string]string{"Fadvise": "fadvise64", "FcntlFlock": "fcntl", "FcntlInt": "fcntl", "PrctlRetInt": "prctl",
		"SetsockoptInt": "setsockopt", "Syscall": "getpid", "Pwrite": "pwrite64", "Errno": "getpid", "Signal": "getpid", "SetNonblock": "fcntl"}
	use, seen := regexp.MustCompile(`\b(?:unix|syscall)\.(?:(SYS_\w+)|([A-Z]\w*)\()`), 0
	for _, dir := range []string{"cmd/vipkv", "cmd/internal/cli", "encryption", "kv", "placement", "proto", "raftstore", "txn"} {
		err := filepath.WalkDir(filepath.Join("../..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text := textOf(t, path)
			if !strings.Contains(text, `/unix"`) && !strings.Contains(text, `"syscall"`) {
				return nil
			}
			for _, match := range use.FindAllStringSubmatch(text, -1) {
				name := match[1] + match[2]
				probed := name == "Adjtimex" && strings.Contains(path, "/bootclock/")
				if seen++; !allowed[plain(name)] && !allowed[callOf[name]] && !probed {
					t.Errorf("%s uses %s: systemd's @system-service lacks that call, or callOf must name it", path, name)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if seen == 0 {
		t.Error("no call was found")
	}
}

// killingFilter returns a seccomp program that kills the process at any other call than those named.
func killingFilter(t *testing.T, calls []string) []unix.SockFilter {
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "golang.org/x/sys").Output()
	if err != nil {
		t.Fatal(err)
	}
	numbers := textOf(t, filepath.Join(strings.TrimSpace(string(dir)), "unix", "zsysnum_linux_"+runtime.GOARCH+".go"))
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for _, match := range regexp.MustCompile(`SYS_(\w+) += (\d+)`).FindAllStringSubmatch(numbers, -1) {
		if number, _ := strconv.Atoi(match[2]); slices.Contains(calls, strings.ToLower(match[1])) {
			program = append(program, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(number), Jf: 1},
				unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
		}
	}
	return append(program, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_KILL_PROCESS})
}

// startUnder starts a command from a thread with a filter, which the command inherits.
func startUnder(filter []unix.SockFilter, cmd *exec.Cmd) error {
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		if err == nil {
			program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
			if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program))); errno != 0 {
				err = errno
			}
		}
		if err == nil {
			err = cmd.Start()
		}
		started <- err
	}()
	return <-started
}

func TestNodeRunsUnderTheFilterOfSystemServices(t *testing.T) {
	dir, calls := t.TempDir(), systemServiceCalls(t)
	data, keyfile, admin := filepath.Join(dir, "data"), filepath.Join(dir, "keyfile"), filepath.Join(dir, "admin")
	if code, _, stderr := vipkv(t, "", "keyfile", "create", keyfile); code != cli.ExitOK {
		t.Fatal(stderr)
	}
	command := []string{os.Args[0], "start", "--data", data, "--keyfile", keyfile,
		"--listen", "127.0.0.1:0", "--listen-peer", "127.0.0.1:0", "--listen-http", "127.0.0.1:0"}
	// run runs a node until its log matches, calls use with the match, and stops the node.
	run := func(calls, args []string, until string, use func(match []string)) (log string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env, cmd.SysProcAttr = append(os.Environ(), beVipkv+"=1", start.EnvNoClockWait+"="), &syscall.SysProcAttr{Setpgid: true}
		stderr, err := cmd.StderrPipe()
		if err == nil {
			err = startUnder(killingFilter(t, calls), cmd)
		}
		if err != nil {
			t.Fatal(err)
		}
		var match []string
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			if log += lines.Text() + "\n"; match != nil {
				continue
			}
			if match = regexp.MustCompile(until).FindStringSubmatch(log); match != nil {
				use(match)
				_ = unix.Kill(-cmd.Process.Pid, unix.SIGTERM) // Wait tells if the node had ended
			}
		}
		if err := cmd.Wait(); match == nil || err != nil && !strings.Contains(match[0], "waiting") {
			t.Fatalf("the node has ended with %v:\n%s", err, log)
		}
		return log
	}
	const serves = `node serves.* client=(\S+)`
	const ready = serves + `(?s:.*)credential written|credential written(?s:.*)` + serves
	run(calls, append(command, "--init", "--admin-credential-out", admin), ready, func(match []string) {
		if code, _, stderr := vipkv(t, "", "tenant", "create", "t", "-e", match[1]+match[2], "--credential", "@"+admin, "--timeout", "1m"); code != cli.ExitOK {
			t.Error(stderr)
		}
	})

	var uptime unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) // every Linux has this clock
	justBooted := []string{"unshare", "-rTf", "--kill-child", fmt.Sprintf("--boottime=%d", 10-uptime.Sec)}
	if out, err := exec.CommandContext(t.Context(), justBooted[0], append(justBooted[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("needs a time namespace: %v: %s", err, out)
	}
	unit := regexp.MustCompile(`(?m)^SystemCallFilter=@system-service(.*)`).FindStringSubmatch(textOf(t, "../../deploy/vipkv.service"))
	if unit == nil {
		t.Fatal("the unit has no filter")
	}
	for further, warns := range map[string]bool{"": true, unit[1]: false} {
		err := filepath.WalkDir(data, func(path string, _ fs.DirEntry, _ error) error {
			return os.Chtimes(path, time.Time{}, time.Now().Add(-8*time.Hour))
		})
		if err != nil {
			t.Fatal(err)
		}
		log := run(slices.Concat(calls, strings.Fields(further)), slices.Concat(justBooted, command), serves+"|waiting for the clock", func([]string) {})
		if strings.Contains(log, "cannot wait for NTP") != warns {
			t.Errorf("with @system-service%s after a boot:\n%s", further, log)
		}
	}
}

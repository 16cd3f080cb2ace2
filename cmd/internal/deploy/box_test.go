//go:build deploy

package deploy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// enterBox returns true in a box. Outside, it runs the test again in a new box and returns false. So a test that goes on
// after enterBox, and every command that it starts, is inside.
func enterBox(t *testing.T) bool {
	if os.Getenv("BOX") != "" && os.Getppid() == 1 {
		checkBox(t)
		t.Cleanup(func() { showLogs(t) })
		return true
	}
	if os.Geteuid() != 0 {
		t.Fatal("this test makes namespaces, and needs root")
	}
	run(t, nil, root+"/tools/notices.sh") // downloads the modules of all platforms, which the image's build cannot do in the box
	dir, err := os.MkdirTemp("", "box")   // the paths of sockets must be short
	must(t, err)
	defer func() { must(t, os.RemoveAll(dir)) }()
	var namespaces []string
	for _, kind := range []string{"mnt", "net", "pid", "uts", "ipc"} {
		id, err := os.Readlink("/proc/self/ns/" + kind)
		must(t, err)
		namespaces = append(namespaces, id)
	}
	timeout := time.Hour
	if deadline, ok := t.Deadline(); ok {
		timeout = time.Until(deadline) * 19 / 20
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "-mnpui", "--fork", "--mount-proc", "--kill-child", "testdata/box.sh",
		os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout="+timeout.String())
	// No variable may lead a program to the user's own engine, cluster or proxy.
	foreign := regexp.MustCompile(`(?i)^(KUBE|HELM|DOCKER|COMPOSE|CONTAINER|ETCD|VIPKV|XDG|\w+_PROXY=)`)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), foreign.MatchString), "BOX="+dir, "OUTSIDE="+strings.Join(namespaces, " "), "GOPROXY=off")
	for _, name := range []string{"GOCACHE", "GOMODCACHE"} {
		cmd.Env = append(cmd.Env, name+"="+run(t, nil, "go", "env", name))
	}
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Run())
	return false
}

// checkBox fails unless the box keeps the machine as it is.
func checkBox(t *testing.T) {
	if id, err := os.Readlink("/proc/self/ns/net"); err != nil || strings.Contains(os.Getenv("OUTSIDE"), id) {
		t.Fatalf("the box has the machine's network: %v", err)
	}
	for _, path := range []string{"/", "/sys", "/sys/fs/cgroup", "/proc/sys/vm", "/proc/sys/kernel", "/proc/sys/fs"} {
		if options := run(t, nil, "findmnt", "-no", "VFS-OPTIONS", "-d", "backward", "-f", path); !strings.HasPrefix(options, "ro") {
			t.Fatalf("%s is mounted with %s", path, options)
		}
	}
}

// inBox returns the path of a file in the box's directory.
func inBox(name string) string { return filepath.Join(os.Getenv("BOX"), name) }

// showLogs prints the ends of the logs of the box's servers and pods, if the test has failed.
func showLogs(t *testing.T) {
	if !t.Failed() {
		return
	}
	servers, _ := filepath.Glob(inBox("*.log")) // the patterns are valid
	pods, _ := filepath.Glob("/var/log/pods/*/*/*.log")
	for _, file := range append(servers, pods...) {
		limit := 2500
		if slices.Contains(servers, file) {
			limit = 600
		}
		if log, err := os.ReadFile(file); err == nil {
			t.Logf("%s:\n%s", file, bytes.TrimSpace(log[max(0, len(log)-limit):]))
		}
	}
}

package limits

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const (
	root   = "/sys/fs/cgroup"
	prefix = "vkchaos-" // start of the name of each control group
	// unlimited is the value that removes a limit on CPU time or memory.
	unlimited    = "-1"
	periodMicros = 100_000 // the interval to which the kernel applies a CPU quota by default
)

// controllers returns the controllers that a Group needs.
func controllers() []string { return []string{"cpu", "memory", "blkio"} }

// Group holds the control groups of one node.
type Group struct {
	dirs map[string]string // by controller
}

// New creates the groups of one node. name must be unique in this program.
func New(name string) (*Group, error) {
	g := &Group{dirs: map[string]string{}}
	for _, c := range controllers() {
		parent, err := ownGroupDir(c)
		if err != nil {
			return nil, errors.Join(err, g.Close())
		}
		dir := filepath.Join(parent, groupName(name))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return nil, errors.Join(fmt.Errorf("make a control group: %w", err), g.Close())
		}
		g.dirs[c] = dir
	}
	return g, nil
}

func groupName(name string) string { return fmt.Sprintf("%s%d-%s", prefix, os.Getpid(), name) }

// ownGroupDir returns the directory of the control group that this program is in.
func ownGroupDir(controller string) (string, error) {
	self, err := procfs.Self()
	if err != nil {
		return "", err
	}
	groups, err := self.Cgroups()
	for _, g := range groups {
		if slices.Contains(g.Controllers, controller) {
			return filepath.Join(root, controller, g.Path), nil
		}
	}
	return "", cmp.Or(err, fmt.Errorf("the cgroup v1 controller %s is not available", controller))
}

// Enter moves the calling thread into the groups. Processes that the thread starts later inherit them. Call Enter only
// inside sandbox.InThread.
func (g *Group) Enter() error {
	for _, c := range controllers() {
		if err := g.write(c, "tasks", strconv.Itoa(unix.Gettid())); err != nil {
			return err
		}
	}
	return nil
}

// Close removes the groups, whose processes must have ended. It retries, because the kernel may still count a process
// as a member shortly after its end.
func (g *Group) Close() error {
	var errs []error
	for _, dir := range g.dirs {
		errs = append(errs, removeGroup(dir))
	}
	return errors.Join(errs...)
}

const removeTries = 50 // attempts to remove a group, 20 ms apart

func removeGroup(dir string) (err error) {
	for range removeTries {
		err = os.Remove(dir)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("remove a control group: %w", err)
}

// Sweep removes the groups of programs that have ended.
func Sweep() error {
	var errs []error
	for _, c := range controllers() {
		parent, err := ownGroupDir(c)
		if c == "memory" {
			parent, _, err = memoryParent()
		}
		if err != nil {
			continue // the controller is not available, so there is nothing to remove
		}
		dirs, err := filepath.Glob(filepath.Join(parent, prefix+"*"))
		if err != nil {
			return err
		}
		for _, dir := range dirs {
			owner, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(dir), prefix), "-")
			if _, err := os.Stat("/proc/" + owner); errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, removeGroup(dir))
			}
		}
	}
	return errors.Join(errs...)
}

func (g *Group) write(controller, file, value string) error {
	err := os.WriteFile(filepath.Join(g.dirs[controller], file), []byte(value), 0)
	if err != nil {
		return fmt.Errorf("control group: set %s to %s: %w", file, value, err)
	}
	return nil
}

// read returns the number in the line "name number" of a control group's file. If name is empty, it reads a line that
// has only a number.
func (g *Group) read(controller, file, name string) (n uint64, err error) {
	text, err := os.ReadFile(filepath.Join(g.dirs[controller], file))
	for line := range strings.Lines(string(text)) {
		if _, err := fmt.Sscanf(line, strings.TrimSpace(name+" %d"), &n); err == nil {
			return n, nil
		}
	}
	return 0, cmp.Or(err, fmt.Errorf("control group: file %s has no value %q", file, name))
}

package limits

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// memoryFiles has the names that differ between the versions of control groups.
type memoryFiles struct {
	limit     string
	swap      string // 0 in it forbids swapping
	events    string // has the line oom_kill
	anonymous string // a line of memory.stat
}

// memoryParent returns the directory in which to create a Memory. In version 2, only the top group can have both processes
// and limited children, so a Memory lies beside this program's group.
func memoryParent() (string, memoryFiles, error) {
	if dir, err := ownGroupDir("memory"); err == nil {
		return dir, memoryFiles{"memory.limit_in_bytes", "memory.swappiness", "memory.oom_control", "rss"}, nil
	}
	text, err := os.ReadFile("/proc/self/cgroup")
	_, own, _ := strings.Cut(strings.TrimSpace(string(text)), "0::")
	dir := filepath.Join(root, filepath.Dir(own))
	if enabled, _ := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control")); err == nil && !strings.Contains(string(enabled), "memory") {
		err = fmt.Errorf("the children of %s have no memory controller", dir)
	}
	return dir, memoryFiles{"memory.max", "memory.swap.max", "memory.events", "anon"}, err
}

// Memory is a control group whose processes have limited memory, including page cache, and no swap.
type Memory struct {
	group Group
	files memoryFiles
}

// NewMemory creates the group. name must be unique in this program.
func NewMemory(name string, bytes uint64) (*Memory, error) {
	parent, files, err := memoryParent()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(parent, groupName(name))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make a control group, which needs root: %w", err)
	}
	m := &Memory{Group{dirs: map[string]string{"memory": dir}}, files}
	err = m.group.write("memory", files.limit, strconv.FormatUint(bytes, 10))
	if _, absent := os.Stat(filepath.Join(dir, files.swap)); !errors.Is(absent, fs.ErrNotExist) { // a kernel without swap lacks it
		err = errors.Join(err, m.group.write("memory", files.swap, "0"))
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// Wrapper returns a command that enters the group, and replaces itself by the command in its further arguments.
func (m *Memory) Wrapper() []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(m.group.dirs["memory"], "cgroup.procs")}
}

// AnonymousBytes returns the group's memory without page cache.
func (m *Memory) AnonymousBytes() (uint64, error) {
	return m.group.read("memory", "memory.stat", m.files.anonymous)
}

// Kills returns how many of the group's processes the kernel has killed for lack of memory.
func (m *Memory) Kills() (uint64, error) { return m.group.read("memory", m.files.events, "oom_kill") }

// Close removes the group, whose processes must have ended.
func (m *Memory) Close() error { return m.group.Close() }

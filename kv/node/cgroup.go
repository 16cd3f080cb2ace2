package node

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// memoryLimitFiles lists the files that may limit this process's memory.
func memoryLimitFiles(read func(file string) ([]byte, error)) []string {
	return limitFiles(read, cgroupHierarchy{"cgroup2", "", "/sys/fs/cgroup", []string{"memory.max", "memory.high"}},
		cgroupHierarchy{"cgroup", "memory", "/sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}})
}

// assuredCPUs returns how many CPUs this process can count on. A quota or a request can make that a fraction.
func (c *Config) assuredCPUs() float64 {
	cpus := withinCPUQuota(float64(processors()), os.ReadFile)
	if c.RequestedCPUs > 0 {
		return min(cpus, c.RequestedCPUs)
	}
	return cpus
}

// expectedCPUs returns how many CPUs this process usually gets. Pods often request far less than they use. Judged by such a
// request, an idle node would split ranges by load, and a starved one would count as busy. So a request counts as at least one CPU.
func (c *Config) expectedCPUs() float64 {
	return max(c.assuredCPUs(), withinCPUQuota(1, os.ReadFile))
}

// withinCPUQuota lowers a number of CPUs to the quotas of this process's control groups.
func withinCPUQuota(cpus float64, read func(file string) ([]byte, error)) float64 {
	for _, file := range limitFiles(read, cgroupHierarchy{"cgroup2", "", "/sys/fs/cgroup", []string{"cpu.max"}},
		cgroupHierarchy{"cgroup", "cpu", "/sys/fs/cgroup/cpu", []string{"cpu.cfs_quota_us"}}) {
		// Version 2 has both numbers in one file. A missing file, "max" and -1 mean no limit.
		first, _ := read(file)
		second, _ := read(path.Join(path.Dir(file), "cpu.cfs_period_us"))
		var quota, period float64
		if _, err := fmt.Sscan(string(first)+" "+string(second), &quota, &period); err == nil && quota > 0 {
			cpus = min(cpus, quota/period)
		}
	}
	return cpus
}

// limitFiles lists the files with the limits of this process's control group and of all groups above it, in each
// hierarchy. Some of them may not exist. read reads a file, as os.ReadFile does.
func limitFiles(read func(file string) ([]byte, error), hierarchies ...cgroupHierarchy) (files []string) {
	groups, _ := read("/proc/self/cgroup") // if it is missing, only the top groups are listed
	mounts, _ := read("/proc/self/mountinfo")
	for _, h := range hierarchies {
		top, group := h.locate(string(mounts), h.groupIn(string(groups)))
		for ; ; group = path.Dir(group) {
			for _, name := range h.limits {
				files = append(files, path.Join(top, group, name))
			}
			if group == "/" {
				break
			}
		}
	}
	return files
}

// cgroupHierarchy describes the tree of control groups that limits a resource, in one version of cgroups(7).
type cgroupHierarchy struct {
	fsType     string   // of its mounts
	controller string   // its name in /proc/self/cgroup and in the options of its mounts; empty in version 2
	usualMount string   // the mount point to assume if none is listed
	limits     []string // the files of a group that hold a limit
}

// groupIn returns the process's group, given the text of /proc/self/cgroup, whose lines are ID:CONTROLLERS:GROUP. It
// returns the top group if the process's own is not listed, or lies outside the process's cgroup namespace.
func (h cgroupHierarchy) groupIn(text string) string {
	for line := range strings.SplitSeq(text, "\n") {
		f := strings.SplitN(line, ":", 3)
		if len(f) == 3 && slices.Contains(strings.Split(f[1], ","), h.controller) &&
			path.IsAbs(f[2]) && path.Clean(f[2]) == f[2] {
			return f[2]
		}
	}
	return "/"
}

// locate returns the mount point that shows the group, and the group's absolute path below it. A container without a
// cgroup namespace mounts only its own part of the tree. mounts is the text of /proc/self/mountinfo, whose lines are:
//
//	ID PARENT DEVICE ROOT MOUNT-POINT OPTIONS... - TYPE SOURCE OPTIONS
func (h cgroupHierarchy) locate(mounts, group string) (top, below string) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	top, below = h.usualMount, group
	for line := range strings.SplitSeq(mounts, "\n") {
		left, right, _ := strings.Cut(line, " - ")
		mount, fs := strings.Fields(left), strings.Fields(right)
		if len(mount) < 5 || len(fs) < 2 || fs[0] != h.fsType ||
			h.controller != "" && !slices.Contains(strings.Split(fs[len(fs)-1], ","), h.controller) {
			continue
		}
		// A later mount may hide an earlier one, so the last match counts.
		if rest, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/"); ok {
			top, below = unescape(mount[4]), path.Clean("/"+rest)
		}
	}
	return top, below
}

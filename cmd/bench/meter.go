package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/proto/wait"
)

// usage holds the resources that processes and the machine have used since they started.
type usage struct {
	servers time.Duration // processor time of the measured system's nodes
	all     time.Duration // processor time of both systems' nodes
	client  time.Duration // processor time of this process
	machine time.Duration // processor time of the whole machine
	// ioThreads has the processor time of the kernel's I/O threads, which come and go, by their ids. since adds it up in io.
	ioThreads map[int]time.Duration
	io        time.Duration
	// memory is the current resident memory of the measured system's nodes, in bytes, without mapped files.
	memory int64
	// written is the number of bytes that all processes have written to the block device.
	written int64
	// switches is the number of times that any processor has switched between threads.
	switches int64
}

// since returns the usage between an earlier reading and u. The field memory keeps the value of u.
func (u usage) since(before usage) usage {
	for pid, used := range u.ioThreads {
		u.io += max(0, used-before.ioThreads[pid])
	}
	return usage{
		servers: u.servers - before.servers, all: u.all - before.all,
		client: u.client - before.client, machine: u.machine - before.machine,
		memory: u.memory, written: u.written - before.written, io: u.io, switches: u.switches - before.switches,
	}
}

// meter reads the kernel's counters. A counter that does not exist is 0.
type meter struct {
	servers []int  // process ids of the measured system's nodes
	all     []int  // process ids of both systems' nodes
	dir     string // a directory on the block device
	forks   bool   // the children of the nodes count too
}

func (m meter) read() usage {
	u := usage{ioThreads: ioThreadTimes()}
	servers, all, resident := m.servers, m.all, memoryOf
	if m.forks {
		servers, all, resident = withChildren(servers), withChildren(all), memoryShareOf
	}
	for _, pid := range servers {
		u.memory += resident(pid)
	}
	// The counters come after the slow steps, so that they show the same moment.
	u.client, u.machine = processorTime(os.Getpid()), machineTime()
	u.switches = machineSwitches()
	for _, pid := range servers {
		u.servers += processorTime(pid) + endedChildrenTime(pid)
	}
	for _, pid := range all {
		u.all += processorTime(pid) + endedChildrenTime(pid)
	}
	u.written, _ = deviceWrites(m.dir)
	return u
}

// serverClock returns a function that reads the processor time of the servers' current processes. It is cheaper than read,
// and more precise.
func (m meter) serverClock() func() time.Duration {
	pids := m.servers
	if m.forks {
		pids = withChildren(pids)
	}
	times := make([]time.Duration, len(pids)) // a process that ends keeps its last reading
	return func() (sum time.Duration) {
		for i, pid := range pids {
			var t unix.Timespec
			if unix.ClockGettime(int32(^pid<<3|2), &t) == nil { // the clock that clock_getcpuclockid(3) returns
				times[i] = time.Duration(t.Nano())
			}
			sum += times[i]
		}
		return sum
	}
}

// settle waits, for at most limit, until the servers have done the work that the load has left behind.
func settle(ctx context.Context, m meter, limit time.Duration) error {
	const busyMax = 300 * time.Millisecond // of processor time in a second
	observe.Poll(ctx, limit, func() bool {
		before := m.read()
		return wait.Real{}.Sleep(ctx, time.Second) != nil || m.read().since(before).servers < busyMax
	})
	return ctx.Err()
}

// syncedDeviceBytes returns the bytes written to dir's block device. It syncs the file system first, so that bytes count
// when they are written to the page cache.
func syncedDeviceBytes(dir string) int64 {
	syncFileSystem(dir)
	written, _ := deviceWrites(dir)
	return written
}

// syncFileSystem writes the dirty pages of dir's file system to its device, as far as possible.
func syncFileSystem(dir string) {
	if f, err := os.Open(dir); err == nil {
		_, _ = unix.Syncfs(int(f.Fd())), f.Close()
	}
}

// withChildren returns the processes and their children.
func withChildren(pids []int) []int {
	all := slices.Clone(pids)
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if pid := int(leadingNumber(e.Name())); pid > 0 && slices.Contains(pids, int(leadingNumber(statusOf(pid)[1]))) {
			all = append(all, pid)
		}
	}
	return all
}

// ioThreadTimes returns the processor time of the kernel's threads that write back pages and journals, and complete I/O.
func ioThreadTimes() map[int]time.Duration {
	const kthreadd = 2
	times := map[int]time.Duration{}
	for _, pid := range withChildren([]int{kthreadd}) {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if kind, _, _ := strings.Cut(string(name), "/"); slices.Contains([]string{"kworker", "ksoftirqd", "jbd2", "xfsaild"}, kind) {
			times[pid] = processorTime(pid)
		}
	}
	return times
}

// statusOf returns the first fields of /proc/PID/stat after the command's name. They are empty if the process has ended.
func statusOf(pid int) (fields [15]string) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	copy(fields[:], strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:])))
	return fields
}

const kernelTick = 10 * time.Millisecond // the unit of times in /proc

// processorTime returns the user time plus the system time of a process.
func processorTime(pid int) time.Duration {
	fields := statusOf(pid)
	return sumTicks(fields[11:13]) // utime and stime
}

// endedChildrenTime returns the processor time of the children of a process that have ended.
func endedChildrenTime(pid int) time.Duration {
	fields := statusOf(pid)
	return sumTicks(fields[13:15]) // cutime and cstime
}

// machineTime returns the busy time of all processors, added up.
func machineTime() time.Duration {
	text, _ := os.ReadFile("/proc/stat")
	fields := strings.Fields(string(text))
	if len(fields) < 9 {
		return 0
	}
	return sumTicks(fields[1:4]) + sumTicks(fields[6:9]) // excludes idle and iowait
}

func machineSwitches() int64 {
	text, _ := os.ReadFile("/proc/stat")
	_, rest, _ := strings.Cut(string(text), "\nctxt ")
	return leadingNumber(rest)
}

// sumTicks adds up fields that count kernel ticks.
func sumTicks(fields []string) (sum time.Duration) {
	for _, f := range fields {
		sum += time.Duration(leadingNumber(f)) * kernelTick
	}
	return sum
}

// memoryOf returns the resident memory of a process in bytes, without mapped files.
func memoryOf(pid int) int64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "RssAnon:")
	return leadingNumber(rest) << 10 // the file gives KiB
}

// memoryShareOf is like memoryOf, but divides the memory that processes share among them.
func memoryShareOf(pid int) (bytes int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	for _, name := range []string{"Pss_Anon:", "Pss_Shmem:"} {
		_, rest, _ := strings.Cut(string(text), name)
		bytes += leadingNumber(rest) << 10
	}
	return bytes
}

// deviceWrites returns the bytes written to dir's block device and the number of its flushes.
func deviceWrites(dir string) (written, flushes int64) {
	var at unix.Stat_t
	if unix.Stat(dir, &at) != nil {
		return 0, 0
	}
	name := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(at.Dev), unix.Minor(at.Dev))
	text, _ := os.ReadFile(name)
	fields := strings.Fields(string(text))
	if len(fields) < 16 {
		return 0, 0
	}
	return leadingNumber(fields[6]) * 512, leadingNumber(fields[15]) // a sector has 512 bytes
}

// leadingNumber returns the number at the beginning of s, or 0.
func leadingNumber(s string) (n int64) {
	_, _ = fmt.Sscan(s, &n)
	return n
}

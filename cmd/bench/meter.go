package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usage holds the resources that processes and the machine have used since they started.
type usage struct {
	servers time.Duration // processor time of the measured system's nodes
	all     time.Duration // processor time of both systems' nodes
	client  time.Duration // processor time of this process
	machine time.Duration // processor time of the whole machine
	// memory is the current resident memory of the measured system's nodes, in bytes, without mapped files.
	memory int64
	// written is the number of bytes that all processes have written to the block device.
	written int64
}

// since returns the usage between an earlier reading and u. The field memory keeps the value of u.
func (u usage) since(before usage) usage {
	return usage{
		servers: u.servers - before.servers, all: u.all - before.all,
		client: u.client - before.client, machine: u.machine - before.machine,
		memory: u.memory, written: u.written - before.written,
	}
}

// meter reads the kernel's counters. A counter that does not exist is 0.
type meter struct {
	servers []int  // process ids of the measured system's nodes
	all     []int  // process ids of both systems' nodes
	dir     string // a directory on the block device
}

func (m meter) read() usage {
	u := usage{client: processorTime(os.Getpid()), machine: machineTime()}
	for _, pid := range m.servers {
		u.servers += processorTime(pid)
		u.memory += memoryOf(pid)
	}
	for _, pid := range m.all {
		u.all += processorTime(pid)
	}
	u.written, _ = deviceWrites(m.dir)
	return u
}

const kernelTick = 10 * time.Millisecond // the unit of times in /proc

// processorTime returns the user time plus the system time of a process.
func processorTime(pid int) time.Duration {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	return sumTicks(fields[11:13]) // utime and stime, counted from the end of the command's name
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

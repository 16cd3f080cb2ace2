package live

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"
)

// ProcessID identifies a process uniquely: if the kernel reuses the PID, Start differs.
type ProcessID struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // start time, in clock ticks after boot
}

// errGone reports that a process has ended.
var errGone = errors.New("the process has ended")

// state returns the process's state letter from /proc, such as R, S, D or T. It returns errGone if the process has
// ended (including the states Z and X), even if another process now has its PID.
func (p *ProcessID) state() (byte, error) {
	var stat procfs.ProcStat
	process, err := procfs.NewProc(p.PID)
	if err == nil {
		stat, err = process.Stat()
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
		return 0, err
	}
	if err != nil || stat.Starttime != p.Start || stat.State == "Z" || stat.State == "X" {
		return 0, errGone
	}
	return stat.State[0], nil
}

func (p *ProcessID) signal(s syscall.Signal) error {
	if _, err := p.state(); err != nil {
		return err
	}
	if err := syscall.Kill(p.PID, s); err != nil {
		return fmt.Errorf("signal process %d: %w", p.PID, err)
	}
	return nil
}

// findListener returns the process on this host that listens at an address.
func findListener(addr string) (ProcessID, error) {
	if runtime.GOOS != "linux" {
		return ProcessID{}, errors.New("the processes driver needs Linux; use the exec driver here")
	}
	at, err := netip.ParseAddrPort(strings.Replace(addr, "localhost:", "127.0.0.1:", 1))
	if err != nil || !isLocal(at.Addr()) {
		return ProcessID{}, fmt.Errorf("%s is not a local IP address: use the ssh or exec driver", addr)
	}
	inode := socketAt(at)
	if inode == "" {
		return ProcessID{}, fmt.Errorf("no process on this host listens at %s", addr)
	}
	return findOwner("socket:[" + inode + "]")
}

// isLocal reports whether an address certainly belongs to this host.
func isLocal(ip netip.Addr) bool {
	own, _ := net.InterfaceAddrs() // after an error, only loopback addresses count
	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == ip.Unmap()
	})
}

// socketAt returns the inode of the socket that listens at this address, or "" if there is none. A socket that listens
// on the same port of all addresses also matches.
func socketAt(at netip.AddrPort) string {
	const listening = "0A" // the state TCP_LISTEN
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(file) // fails if the kernel has no such address family
		for line := range strings.Lines(string(table)) {
			f := strings.Fields(line) // 1: local address, 3: state, 9: inode
			if len(f) < 10 || f[3] != listening {
				continue
			}
			host, samePort := strings.CutSuffix(f[1], fmt.Sprintf(":%04X", at.Port()))
			if ip := kernelIP(host); samePort && (ip.Equal(at.Addr().AsSlice()) || ip.IsUnspecified()) {
				return f[9]
			}
		}
	}
	return ""
}

// kernelIP parses an address from /proc/net/tcp: 32-bit words, each with its bytes reversed.
func kernelIP(s string) net.IP {
	ip, _ := hex.DecodeString(s) // a malformed address decodes partly and matches nothing
	for word := range slices.Chunk(ip, 4) {
		slices.Reverse(word)
	}
	return ip
}

// findOwner returns the process that has a file descriptor with the given link target, such as "socket:[123]". It sees
// only the processes that this user may inspect.
func findOwner(link string) (ProcessID, error) {
	all, err := procfs.AllProcs()
	for _, p := range all {
		if files, err := p.FileDescriptorTargets(); err == nil && slices.Contains(files, link) {
			stat, err := p.Stat()
			return ProcessID{p.PID, stat.Starttime}, err
		}
	}
	return ProcessID{}, cmp.Or(err, errors.New("another user owns the process: run as that user"))
}

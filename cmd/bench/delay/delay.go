package delay

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/host/disk"
	"github.com/vipkv/vipkv/chaos/host/sandbox"
)

const (
	diskBytes = 20 << 30 // enough for a node's largest memtables; the images are sparse
	// Enable tries this many waits, until both latencies are within a twentieth of what is wanted.
	triesMax = 10
)

// Latencies are the times of a round trip and of a sync.
type Latencies struct {
	RoundTrip time.Duration `json:"round_trip_ns"`
	Sync      time.Duration `json:"sync_ns"`
}

func (l Latencies) minus(other Latencies) Latencies {
	return Latencies{l.RoundTrip - other.RoundTrip, l.Sync - other.Sync}
}

// Machine has a slow loopback network and slow disks. It must be used by one goroutine.
type Machine struct {
	dir     string
	child   *exec.Cmd
	orders  io.WriteCloser
	answers *bufio.Reader
	disks   []*disk.Disk
}

// Start starts the child process, with its files in dir. Nothing is delayed before Enable.
func Start(dir string) (m *Machine, err error) {
	if err := sandbox.Missing(); err != nil {
		return nil, err
	}
	m = &Machine{dir: dir, child: exec.Command("/proc/self/exe")}
	if err := errors.Join(os.Mkdir(m.images(), 0o700), os.Mkdir(mountPoint(m.images()), 0o700), ip("link set lo up")); err != nil {
		return nil, err
	}
	m.child.Env, m.child.Stderr = append(os.Environ(), childEnv+"="+m.images()), os.Stderr
	// The child must outlive an interrupt, to serve the disks until they are unmounted. And it must not share their mounts:
	// as their last user, it would wait for itself when it exits.
	m.child.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Unshareflags: syscall.CLONE_NEWNS}
	if m.orders, err = m.child.StdinPipe(); err != nil {
		return nil, err
	}
	answers, err := m.child.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := m.child.Start(); err != nil {
		return nil, err
	}
	m.answers = bufio.NewReader(answers)
	if err := m.setWaits(Latencies{}); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

func (m *Machine) images() string { return filepath.Join(m.dir, "images") }

// PID returns the id of the child process.
func (m *Machine) PID() int { return m.child.Process.Pid }

func (m *Machine) setWaits(l Latencies) error {
	_, err := fmt.Fprintln(m.orders, int64(l.RoundTrip/2), int64(l.Sync))
	if err == nil {
		_, err = m.answers.ReadString('\n')
	}
	if err != nil {
		return fmt.Errorf("the process that adds the delays has ended: %w", err)
	}
	return nil
}

// Mount creates dir, with an empty disk of its own.
func (m *Machine) Mount(dir string) error {
	images := fmt.Sprintf("/proc/%d/root%s", m.PID(), mountPoint(m.images()))
	d, err := disk.NewWith(dir, diskBytes, disk.Options{ImageDir: images, NoJournal: true})
	if err != nil {
		return err
	}
	m.disks = append(m.disks, d)
	return os.Remove(filepath.Join(dir, "lost+found"))
}

// Enable makes round trips and syncs longer by the wanted times, also for open connections. It returns the differences that it
// has measured at the end. Call it once, while the machine is idle.
func (m *Machine) Enable(want Latencies) (added Latencies, err error) {
	slowDir := filepath.Join(m.dir, "probe")
	if err := m.Mount(slowDir); err != nil {
		return added, err
	}
	var plain Latencies
	if plain.RoundTrip, err = probeRoundTrip(); err != nil {
		return added, err
	}
	if err := routeThroughRelay(); err != nil {
		return added, err
	}
	waits := want
	for range triesMax {
		if err := m.setWaits(waits); err != nil {
			return added, err
		}
		slow, err := probe(slowDir)
		if err != nil {
			return added, err
		}
		if plain.Sync, err = probeSync(m.dir); err != nil { // a disk's speed drifts
			return added, err
		}
		added = slow.minus(plain)
		excess := added.minus(want)
		if excess.RoundTrip.Abs() <= want.RoundTrip/20 && excess.Sync.Abs() <= want.Sync/20 {
			break
		}
		waits = Latencies{corrected(waits.RoundTrip, added.RoundTrip, want.RoundTrip), corrected(waits.Sync, added.Sync, want.Sync)}
	}
	return added, nil
}

// corrected returns the next wait to try. A wait costs a timer's wake-up, which the shortest ones save. Corrections by the whole error
// would thus swing between far too little and far too much. So a wait keeps at least a quarter, and grows at most in proportion.
func corrected(wait, added, want time.Duration) time.Duration {
	next := wait + want - added
	if added > 0 && added < want {
		return min(next, wait*want/added)
	}
	return max(next, wait/4)
}

// routeThroughRelay sends local programs' packets for 127.0.0.1 to the device, and accepts them from there.
func routeThroughRelay() error {
	for _, setting := range []string{"route_localnet", "accept_local"} {
		if err := os.WriteFile(filepath.Join("/proc/sys/net/ipv4/conf", device, setting), []byte("1"), 0); err != nil {
			return err
		}
	}
	return ip(fmt.Sprintf("link set %s mtu %d txqueuelen 10000 up", device, packetBytesMax),
		"route add 127.0.0.1 dev "+device+" src 127.0.0.1 table 100",
		"rule add pref 10 iif lo to 127.0.0.1 lookup 100",
		"rule add pref 20 lookup local",
		"rule del pref 0")
}

func ip(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip, of the package iproute2: %w: %s", err, out)
	}
	return nil
}

// Close unmounts the disks, which no process may be using, and ends the child process.
func (m *Machine) Close() (err error) {
	for _, d := range m.disks {
		err = errors.Join(err, d.Close())
	}
	return errors.Join(err, m.orders.Close(), m.child.Wait())
}

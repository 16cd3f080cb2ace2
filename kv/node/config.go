package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sort"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Config configures a node.
type Config struct {
	// DataDir is the store's directory. Keyfile is the path of the file with the root keys, and must be outside
	// DataDir.
	DataDir string
	Keyfile string
	// Listen is the address for clients, ListenPeer for other nodes, ListenHTTP for metrics and health. Port 0 takes
	// a free port.
	Listen, ListenPeer, ListenHTTP string
	// Advertise, AdvertisePeer and AdvertiseHTTP are the corresponding addresses that the node announces to others.
	// Default: those of its listeners.
	Advertise, AdvertisePeer, AdvertiseHTTP string
	// Identity is the directory of the node's private key, outside of DataDir. Default: DataDir with the suffix
	// ".identity".
	Identity string
	// Init, Join and JoinToken apply to a node that belongs to no cluster yet. Init makes it create a new cluster. Join
	// and JoinToken make it join an existing one: Join lists peer addresses of some members, and JoinToken is the
	// output of `vipkv node join-token create`. If none of them is set, the node waits for an operator's instruction.
	Init      bool
	Join      []string
	JoinToken string
	// Locality is the node's location by level, for instance region, zone and rack.
	Locality map[string]string
	// Names are additional hosts and addresses by which clients reach the node. The node's server certificate covers
	// these names, and the names that the node discovers by itself (see serverNames).
	Names []string
	// Plaintext serves clients without TLS, on loopback only.
	Plaintext bool
	// AdminCredentialOut is the file for the admin credential of a new cluster (mode 0600).
	AdminCredentialOut string
	// Version is this program's version, for display.
	Version string
	// Logger is required.
	Logger *slog.Logger
	// FS is the store's file system. Default: the operating system's.
	FS engine.FS
	// Net is the network for connections between nodes and for all listeners. Default: the operating system's TCP.
	Net Network
	// WallMs is the wall clock in milliseconds since 1970. Default: the operating system's.
	WallMs func() int64
	// ResealAfter is the time between a change of the root key and the start of re-encrypting the system's records.
	// Default: 30 seconds. Tests shorten it.
	ResealAfter time.Duration
	// Ready, if set, is called when the node begins to serve.
	Ready func(Addresses)
	Tunables

	olderBinary version.Version // if set, a test makes the node act as a binary that knows no newer version
}

// newestVersion returns the newest cluster version that the node knows.
func (c *Config) newestVersion() version.Version { return cmp.Or(c.olderBinary, version.Newest) }

// Network connects a node to others. Tests use an in-memory network that they can partition.
type Network interface {
	// Listen listens on an address. Port 0 takes a free port.
	Listen(addr string) (net.Listener, error)
	// Dial connects to an address. It fails when ctx ends.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Addresses are the addresses on which a node listens.
type Addresses struct{ Client, Peer, HTTP string }

// Tunables are settings whose defaults suit almost every cluster. `--set name=value` and the `set` section of the
// config file change them.
type Tunables struct {
	// SplitBytes is the size above which a range splits. Default 128 MiB.
	SplitBytes uint64
	// CacheBytes is the size of the engine's block cache. Default (0): an eighth of the memory that the process may
	// use, at least 32 MiB and at most 4 GiB. If several nodes share a machine, set it explicitly, because each node's
	// default assumes that it has all the memory.
	CacheBytes int64
	// DiskReserveBytes is the free disk space below which the store refuses new data. Default (0): see
	// raftstore.DiskReserve.
	DiskReserveBytes uint64
	// LostAfter is how long a store may be silent before its replicas are replaced. Default: 60 seconds.
	LostAfter time.Duration
	// HeartbeatInterval is the time between two reports to the placement driver. Default: 500 ms.
	HeartbeatInterval time.Duration
	// TickInterval is the length of a raft tick. An election starts after 10 to 20 ticks without a leader. Default:
	// 100 ms.
	TickInterval time.Duration
	// History is how long past versions stay readable, and so how long deleted data still takes space. It must be the
	// same on all nodes. History also limits how long a write can be retried with its request id. That limit is 2/3 of
	// History, but at most 10 minutes. Default: 15 minutes.
	History time.Duration
	// RequestsMax bounds the client requests in progress on a node. More are refused. Default: 4,096.
	RequestsMax int
}

// DefaultTunables returns the default settings.
func DefaultTunables() Tunables {
	return Tunables{SplitBytes: 128 << 20, LostAfter: 60 * time.Second,
		HeartbeatInterval: 500 * time.Millisecond, TickInterval: 100 * time.Millisecond,
		RequestsMax: 4096, History: 15 * time.Minute}
}

// setting describes a tunable and parses its value.
type setting struct {
	help string
	set  func(*Tunables, string) error
}

func settings() map[string]setting {
	size := func(set func(*Tunables, uint64), minimum uint64) func(*Tunables, string) error {
		return func(t *Tunables, v string) error {
			n, err := strconv.ParseUint(v, 10, 63)
			if err != nil || n < minimum {
				return fmt.Errorf("want a number of bytes, at least %d, have %q", minimum, v)
			}
			set(t, n)
			return nil
		}
	}
	duration := func(
		field func(*Tunables) *time.Duration, minimum time.Duration,
	) func(*Tunables, string) error {
		return func(t *Tunables, v string) error {
			d, err := time.ParseDuration(v)
			if err != nil || d < minimum {
				return fmt.Errorf("want a duration such as 500ms, at least %s, have %q", minimum, v)
			}
			*field(t) = d
			return nil
		}
	}
	return map[string]setting{
		"split-bytes": {"size above which a range splits",
			size(func(t *Tunables, n uint64) { t.SplitBytes = n }, 64<<10)},
		"disk-reserve-bytes": {"free disk space below which the node takes no new data",
			size(func(t *Tunables, n uint64) { t.DiskReserveBytes = n }, 1)},
		"cache-bytes": {"size of the engine's block cache",
			size(func(t *Tunables, n uint64) { t.CacheBytes = int64(n) }, 1<<20)},
		"lost-after": {"silence after which a store's replicas are replaced",
			duration(func(t *Tunables) *time.Duration { return &t.LostAfter }, time.Second)},
		"heartbeat-interval": {"how often a node reports to the placement driver",
			duration(func(t *Tunables) *time.Duration { return &t.HeartbeatInterval },
				50*time.Millisecond)},
		"tick-interval": {"raft's tick; an election starts after 10 to 20 ticks without a leader",
			duration(func(t *Tunables) *time.Duration { return &t.TickInterval },
				10*time.Millisecond)},
		"history": {"how long past versions stay readable; must be the same on all nodes",
			duration(func(t *Tunables) *time.Duration { return &t.History }, time.Second)},
		"requests-max": {"client requests a node works on at a time", func(t *Tunables, v string) error {
			n, err := strconv.Atoi(v)
			if err != nil || n < 2 { // one tenant may use only half, which must be at least 1
				return fmt.Errorf("want a number, at least 2, have %q", v)
			}
			t.RequestsMax = n
			return nil
		}},
	}
}

// Set changes the tunable with this name.
func (t *Tunables) Set(name, value string) error {
	s, ok := settings()[name]
	if !ok {
		return fmt.Errorf("unknown setting %q; the settings are %v", name, SettingNames())
	}
	if err := s.set(t, value); err != nil {
		return fmt.Errorf("setting %s: %w", name, err)
	}
	return nil
}

// SettingNames returns the names that Set accepts, sorted.
func SettingNames() (names []string) {
	for n := range settings() {
		names = append(names, n)
	}
	sort.Strings(names)
	return names
}

// unreachableAfter returns how long a node may be silent before it counts as unreachable. That is normally
// driverDefault, the placement driver's default. It is raised to three heartbeat intervals if those are longer, so that
// the normal gap between heartbeats does not make a node unreachable. The result is at most LostAfter.
func (t *Tunables) unreachableAfter(driverDefault time.Duration) time.Duration {
	return min(max(driverDefault, 3*t.HeartbeatInterval), t.LostAfter)
}

// Validate checks the config.
func (c *Config) Validate() error {
	if c.LostAfter < 2*c.HeartbeatInterval {
		return fmt.Errorf("heartbeat-interval is %v and lost-after is %v: "+
			"lost-after must be at least two heartbeat-intervals", c.HeartbeatInterval, c.LostAfter)
	}
	if c.DataDir == "" || c.Keyfile == "" {
		return errors.New("a data directory and a keyfile are needed")
	}
	for _, a := range []string{c.Listen, c.ListenPeer, c.ListenHTTP} {
		if a == "" {
			return errors.New("listen addresses for clients, peers and HTTP are needed")
		}
	}
	for _, a := range []string{c.Listen, c.Advertise} {
		if c.Plaintext && a != "" && !Loopback(a) {
			return fmt.Errorf("%s is not a loopback address: "+
				"plaintext is for clients on this machine only", a)
		}
		if host, _, err := net.SplitHostPort(a); err == nil && host != "" && !ValidName(host) {
			return fmt.Errorf("%q is neither an IP address nor a DNS name", host)
		}
	}
	for _, n := range c.Names {
		if !ValidName(n) {
			return fmt.Errorf("names: %q is neither an IP address nor a DNS name", n)
		}
	}
	return nil
}

// Loopback reports whether an address to listen on is reachable only from this machine.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/vipkv/vipkv/encryption/vault"
	"github.com/vipkv/vipkv/kv/gateway/httpapi"
	"github.com/vipkv/vipkv/proto/settings"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/txn/fair"
)

// Config configures a node.
type Config struct {
	// DataDir is the store's directory. Keyfile is the path of the file with the root keys, and must be outside
	// DataDir.
	DataDir string
	Keyfile string
	// Vaults are the external key services. All nodes need the same names.
	Vaults []vault.Config
	// OTLPEndpoint is the URL of the OpenTelemetry collector that gets traces. Default: nothing is exported.
	OTLPEndpoint string
	// OTLPGetenv returns the values of OpenTelemetry's variables. Default: none is set.
	OTLPGetenv func(name string) string
	// Listen is the address for clients, ListenPeer for other nodes, ListenHTTP for metrics and health. Port 0 takes
	// a free port.
	Listen, ListenPeer, ListenHTTP string
	// ListenAPI is the address for clients that use HTTP/JSON. Default: none.
	ListenAPI string
	// CORSOrigins are the origins of the web pages that may call ListenAPI. Default: none.
	CORSOrigins httpapi.Origins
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
	// RequestedCPUs is the share of a busy machine that the node gets, such as a pod's CPU request. It lowers the node's
	// default capacity, but does not keep it from using idle CPUs. 0: the node has the machine to itself.
	RequestedCPUs float64
	// Names are additional hosts and addresses by which clients reach the node. The node's server certificate covers
	// these names, and the names that the node discovers by itself (see serverNames).
	Names []string
	// Plaintext serves clients without TLS, on loopback only.
	Plaintext bool
	// AdminCredentialOut is the file for the admin credential of a new cluster (mode 0600).
	AdminCredentialOut string
	// Version is this program's version, for display.
	Version string
	// Logger is required. It must not block: see package logqueue.
	Logger *slog.Logger
	// LogLinesDropped, if set, returns the number of lines that Logger has lost.
	LogLinesDropped func() uint64
	// FS is the store's file system. Default: the operating system's.
	FS engine.FS
	// WrapEngine, if set, wraps the engine that the store's replicas use. Benchmarks in virtual time delay the log's syncs
	// with it: a delay in FS would never end while a goroutine waits for one of Pebble's mutexes.
	WrapEngine func(engine.Engine) engine.Engine
	// FaultPoint, if set, is called with a name in each round of each long-lived loop, and while each lock that the watchdog
	// checks is held. A test blocks in it to stall that loop, or all who need that lock.
	FaultPoint func(name string)
	// Net is the network for connections between nodes and for all listeners. Default: the operating system's TCP.
	Net Network
	// WallMs is the wall clock in milliseconds since 1970. Default: the operating system's.
	WallMs func() int64
	// RunQueueDelay tells the scheduler how short the process is of CPU; see fair.Config. Default: it is not told.
	RunQueueDelay func() time.Duration
	// OnStore, if set, is called once DataDir is a store that this node has locked.
	OnStore func()
	// OnScheduler, if set, is called with the node's scheduler once that exists.
	OnScheduler func(*fair.Scheduler)
	// ResealAfter is the time between a change of the root key and the start of re-encrypting the system's records.
	// Default: 30 seconds. Tests shorten it.
	ResealAfter time.Duration
	// RetentionEvery, if set, is the time until the first pass of retention, and between two passes. Tests shorten it.
	RetentionEvery time.Duration
	// CollectUnpaced lets garbage collection work without rests. Benchmarks set it while they prepare their data.
	CollectUnpaced bool
	// LeaderCacheBytes, if set, replaces cache-bytes as the size of which the leaders' caches get their shares. Tests make
	// it so small that these caches evict all the time.
	LeaderCacheBytes int64
	// OlderBinary, if set, makes the node act as a binary that knows no newer version. Tests use it to open a gate later.
	OlderBinary version.Version
	// Ready, if set, is called when the node begins to serve.
	Ready func(Addresses)
	Tunables

	named []string // the settings that were given to Set
}

// newestVersion returns the newest cluster version that the node knows.
func (c *Config) newestVersion() version.Version { return cmp.Or(c.OlderBinary, version.Newest) }

// Network connects a node to others. Tests use an in-memory network that they can partition.
type Network interface {
	// Listen listens on an address. Port 0 takes a free port.
	Listen(addr string) (net.Listener, error)
	// Dial connects to an address. It fails when ctx ends.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// NameService is a Network that has host names. The node then passes only IP addresses to Dial, once it has joined.
type NameService interface {
	// LookUp returns the IP addresses of a host, at least one. It fails when ctx ends.
	LookUp(ctx context.Context, host string) ([]string, error)
}

// Addresses are the addresses on which a node listens.
type Addresses struct{ Client, Peer, HTTP string }

// Tunables are a node's own values of the settings. A value that differs from its default is a pin: it overrides the
// cluster's value on this node.
type Tunables settings.Values

// DefaultTunables returns the defaults, with which a node follows the cluster's settings.
func DefaultTunables() Tunables { return Tunables(settings.Defaults()) }

// Set changes the tunable with this name.
func (t *Tunables) Set(name, value string) error { return (*settings.Values)(t).Set(name, value) }

// Set pins a setting, even to its default value. `--set name=value` and the `set` section of the config file call it.
func (c *Config) Set(name, value string) error {
	if err := c.Tunables.Set(name, value); err != nil {
		return err
	}
	c.named = append(c.named, name)
	return nil
}

// pins returns the pinned values as text, by name.
func (c *Config) pins() map[string]string { return settings.Values(c.Tunables).Pins(c.named) }

// unreachableAfter returns how long a node may be silent before it counts as unreachable. That is normally
// driverDefault, the placement driver's default. It is raised to three heartbeat intervals if those are longer, so that
// the normal gap between heartbeats does not make a node unreachable. The result is at most LostAfter.
func (t *Tunables) unreachableAfter(driverDefault time.Duration) time.Duration {
	return min(max(driverDefault, 3*t.HeartbeatInterval), t.LostAfter)
}

// Validate checks the config.
func (c *Config) Validate() error {
	if err := settings.Values(c.Tunables).Validate(); err != nil {
		return err
	}
	if c.DataDir == "" || c.Keyfile == "" {
		return errors.New("a data directory and a keyfile are needed")
	}
	for _, a := range []string{c.Listen, c.ListenPeer, c.ListenHTTP} {
		if a == "" {
			return errors.New("listen addresses for clients, peers and HTTP are needed")
		}
	}
	for _, a := range []string{c.Listen, c.ListenAPI, c.Advertise} {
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

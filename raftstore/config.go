package raftstore

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	clusterevent "github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Transport sends messages and range snapshots to other stores.
type Transport interface {
	// Send queues a message. It never blocks. If the queue is full, it drops the message; raft tolerates that.
	Send(m *internalpb.RaftMessage)
	// Snapshot opens a stream for one range snapshot.
	Snapshot(ctx context.Context, to proto.StoreID) (internalpb.Raft_SnapshotClient, error)
}

// Config configures a Store. DefaultConfig fills the fields that have a default.
type Config struct {
	Store  proto.StoreID
	Engine engine.Engine
	// FS is the engine's file system. SnapshotDir is a directory in FS that holds the tables of range snapshots until
	// they are installed. Open removes the files that a crash has left in that directory.
	FS          engine.FS
	SnapshotDir string
	// StagedDir is a directory in FS for tables that wait for their log entries. Its files are as vital as the log.
	StagedDir string
	Transport Transport
	// Demands, if set, exchanges reports on the tenants' load with other stores.
	Demands Demands
	// AllocateRange returns a range id that is unique in the cluster.
	AllocateRange func(context.Context) (proto.RangeID, error)
	// SplitPoint returns the first permitted split key at or after the given key, or nil if there is none. It can read
	// the range's data from r.
	SplitPoint func(r storage.Reader, key []byte) ([]byte, error)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// OnFatal is called once, when the store fails. It must not block.
	OnFatal func(error)

	// Core configures the replicas. Open sets its fields Store, Reader, Spans, Appends, QueueBytes and Logger.
	Core replica.Config
	// Workers is the number of goroutines that run replicas, each with its own Core and its own applier. Nothing on the
	// disk or in a message depends on it. Default 2; see ConfigFor and WorkersFor.
	Workers int
	// TickInterval is the length of a tick. Default 100 ms: with 10 election ticks, a failed leader is replaced within
	// a second.
	TickInterval time.Duration
	// InboxMax bounds the pending events of one worker. Above it, messages are dropped and requests are refused.
	// Default 16,384.
	InboxMax int
	// UnsyncedBytesMax bounds the log entries in memory that are not on the disk yet. Above it, entries from other
	// stores are dropped; their leaders send them again later. With a smaller limit, followers on slow disks fall
	// behind earlier. The actual memory use is a few times this limit, because the store copies the entries on their
	// way to the disk. Default 32 MiB.
	UnsyncedBytesMax int64
	// DiskReserveBytes is the free disk space that new data must not use: see Space. With the default, 0, the function
	// DiskReserve derives the reserve from the size of the disk.
	DiskReserveBytes uint64
	// DiskInterval is the time between two checks of the free disk space. Default 250 ms.
	DiskInterval time.Duration
	// Events, if set, receives the splits.
	Events clusterevent.Sink
	// SplitBytes is the size above which a range is split in the middle. 0: ranges are never split. Default 128 MiB.
	SplitBytes uint64
	// SplitInterval is the minimum time between a failed split and the next attempt. Default 1 s.
	SplitInterval time.Duration
	// SendSlots and ReceiveSlots bound the range snapshots that are sent and received at the same time. Default 2 and 4.
	SendSlots, ReceiveSlots int
	// SnapshotBytesPerSecond bounds the rate of all range snapshots that the store sends, and that of all it receives,
	// before compression. Default 128 MiB/s.
	SnapshotBytesPerSecond int
	// Yield, if set, is called after each 2 MiB of a range snapshot. It pauses while clients suffer from congestion.
	Yield func(context.Context) error
	// SnapshotTableBytes is the size of one table of a range snapshot. Default 16 MiB.
	SnapshotTableBytes int64
	// SnapshotTimeout bounds the duration of one range snapshot. Default 10 min.
	SnapshotTimeout time.Duration
	// EngineTablesMax is the number of the engine's files from which the store stages no tables. Those are far smaller than the
	// results of compactions, and each file costs memory. From a fifth of that on, it merges them. Default 50,000.
	EngineTablesMax uint64
}

// WorkersFor returns the number of workers for a node that can keep the given number of CPUs busy. Under writes, the rest
// of a node needs about four CPUs for each busy worker. Beyond eight workers, the log writer is the limit.
//
// The result is a power of two. A range's id selects its worker, and also its first leader among three or five replicas.
// So with three or six workers, a store's leaders would share a third of them.
func WorkersFor(cpus int) int {
	switch {
	case cpus <= 2: // a second would rarely find a free CPU, and would halve the batches
		return 1
	case cpus <= 8:
		return 2
	case cpus <= 16:
		return 4
	}
	return 8
}

// ConfigFor returns the defaults for a store with the given number of workers. The defaults of a worker's limits hold for
// one or two. More workers divide the limits of two among them, so that they need no more memory, and send other stores
// no larger bursts.
func ConfigFor(workers int) Config {
	c, shares := defaultsOfWorker(), min(workers, 2)
	c.Workers = workers
	c.Core.StoreQueueBytesMax *= shares // not divided, because a single proposal may be large
	for _, limit := range []*int{&c.InboxMax, &c.Core.CacheBytesMax, &c.Core.CampaignsMax} {
		*limit = *limit * shares / workers
	}
	return c
}

// DefaultConfig returns the defaults for two workers.
func DefaultConfig() Config { return ConfigFor(2) }

func defaultsOfWorker() Config {
	return Config{
		Logger:                 slog.New(slog.DiscardHandler),
		Registerer:             prometheus.NewRegistry(),
		OnFatal:                func(error) {},
		SplitPoint:             func(_ storage.Reader, k []byte) ([]byte, error) { return k, nil },
		Core:                   replica.DefaultConfig(),
		TickInterval:           100 * time.Millisecond,
		InboxMax:               16384,
		UnsyncedBytesMax:       32 << 20,
		DiskInterval:           250 * time.Millisecond,
		SplitBytes:             128 << 20,
		SplitInterval:          time.Second,
		SendSlots:              2,
		ReceiveSlots:           4,
		SnapshotBytesPerSecond: 128 << 20,
		SnapshotTableBytes:     16 << 20,
		SnapshotTimeout:        10 * time.Minute,
		EngineTablesMax:        50_000,
	}
}

// promiseDuration returns how long this store keeps supporting another store after that store's last heartbeat: four
// fifths of the election timeout, 800 ms by default. See support.Config.Promise.
func (c *Config) promiseDuration() time.Duration {
	return time.Duration(c.Core.ElectionTicks) * c.TickInterval * 4 / 5
}

// Validate returns an error if a required field is missing or a limit is out of its range.
func (c *Config) Validate() error {
	switch {
	case c.Store == 0:
		return errors.New("raftstore: a store needs an id")
	case c.Engine == nil || c.FS == nil || c.SnapshotDir == "" || c.StagedDir == "" || c.Transport == nil || c.AllocateRange == nil:
		return errors.New("raftstore: Engine, FS, SnapshotDir, StagedDir, Transport and AllocateRange are required")
	case c.Workers < 1 || c.InboxMax < 16 || c.SendSlots < 1 || c.ReceiveSlots < 1:
		return errors.New("raftstore: workers and snapshot slots must be positive, InboxMax at least 16")
	case c.UnsyncedBytesMax < 1:
		return errors.New("raftstore: UnsyncedBytesMax must be positive")
	case c.TickInterval < time.Millisecond || c.DiskInterval <= 0:
		return errors.New("raftstore: TickInterval must be at least 1 ms, and DiskInterval positive")
	case c.SnapshotBytesPerSecond < 1<<20 || c.SnapshotTableBytes < 1<<16:
		return errors.New("raftstore: SnapshotBytesPerSecond must be at least 1 MiB, " +
			"and SnapshotTableBytes at least 64 KiB")
	}
	return nil
}

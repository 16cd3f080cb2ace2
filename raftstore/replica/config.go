package replica

import (
	"go.etcd.io/raft/v3"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
)

// Counter is a sum to which all cores of a store add. *atomic.Int64 implements it.
type Counter interface {
	// Add adds delta and returns the new sum.
	Add(delta int64) int64
}

// ownCounter is the Counter of a store with a single core.
type ownCounter int64

func (c *ownCounter) Add(delta int64) int64 {
	*c += ownCounter(delta)
	return int64(*c)
}

// Config configures a Core. DefaultConfig fills the fields that have a default.
type Config struct {
	Store  proto.StoreID
	Reader storage.Reader // reads the engine's latest state, not a view
	Spans  Spans
	Logger raft.Logger
	// Appends counts the messages with entries that the store's leaders send in a tick, and QueueBytes the bytes of their
	// unapplied proposals. All cores of a store share them. They may be nil if the store has no other core.
	Appends, QueueBytes Counter
	// MayGather, if set, reports whether leaders may hold back the entries for a spare follower (gather.go). It must not
	// block. An election is slower after that unless all stores know takeTurn.
	MayGather func() bool
	// MayCommitByRest, if set, reports whether leaders may leave a commit index to their Rest message (quiet.go). It must
	// not block. A store that takes no commit index from that message would have to ask for it.
	MayCommitByRest func() bool

	// ElectionTicks is the time without a leader after which a follower that is not bound by a promise (I15) starts an
	// election. After a failed election, raft waits a random time between ElectionTicks and twice ElectionTicks.
	// Default 10.
	ElectionTicks int
	// HeartbeatTicks is the time between the heartbeats of a leader that is not idle. Default 2.
	HeartbeatTicks int
	// OverdueTicks is how long an entry that the other replicas have stored may be missing from this store's own disk.
	// After that time the entry is overdue. A leader with an overdue entry transfers leadership to a follower that has
	// stored the entry. 0: no limit. Default 7.
	OverdueTicks int
	// CampaignsMax bounds the elections that the core starts in one tick. When a store with thousands of leaders fails,
	// their elections would otherwise overflow the queues and time out together. Default 256.
	CampaignsMax int
	// StuckTicks is how long a replica that has missed a split may block the new range without applying an entry. After
	// that it makes way (I20). Catching up is cheaper, so the time should allow for an election. 0: it does not wait.
	// Default 50.
	StuckTicks int
	// MessageBytesMax bounds the entries in one append message. Default 1 MiB.
	MessageBytesMax uint64
	// InflightMessages and InflightBytes bound the append messages that a leader has in flight to one follower. Default
	// 256 and 8 MiB.
	InflightMessages int
	InflightBytes    uint64
	// ApplyingBytesMax bounds the entries of one range that are being applied. Default 16 MiB.
	ApplyingBytesMax uint64
	// QueueBytesMax and QueueCountMax bound the proposals of one range that are not applied yet. Above them, a proposal is
	// answered with QueueFull. Default 32 MiB and 8,192.
	QueueBytesMax int
	QueueCountMax int
	// StoreQueueBytesMax bounds the bytes of unapplied proposals over all ranges of the store. Each further core may
	// exceed it by one proposal. Default 64 MiB.
	StoreQueueBytesMax int
	// CacheBytesMax bounds the log entries of all ranges of the core that stay in memory: see logCache. A larger cache
	// saves reads from disk for followers that are behind. Default 8 MiB.
	CacheBytesMax int
	// TruncateEntries is the threshold for truncating a log of tiny entries: a leader truncates once its log holds this many
	// applied entries that every replica has stored. Larger entries go sooner (see shortLogBytes). Default 512.
	TruncateEntries uint64
	// LogBytesMax and LogEntriesMax bound the log. Above them, a leader truncates even entries that a follower still
	// needs. That follower then needs a range snapshot. While no store is low on disk space, the log may grow to the
	// size of the range's data, even if that exceeds LogBytesMax. Default 64 MiB and 100,000.
	LogBytesMax   uint64
	LogEntriesMax uint64
}

// DefaultConfig returns the defaults.
func DefaultConfig() Config {
	return Config{
		ElectionTicks:      10,
		HeartbeatTicks:     2,
		OverdueTicks:       7,
		CampaignsMax:       256,
		StuckTicks:         50,
		MessageBytesMax:    1 << 20,
		InflightMessages:   256,
		InflightBytes:      8 << 20,
		ApplyingBytesMax:   16 << 20,
		QueueBytesMax:      32 << 20,
		QueueCountMax:      8192,
		StoreQueueBytesMax: 64 << 20,
		CacheBytesMax:      8 << 20,
		TruncateEntries:    512,
		LogBytesMax:        64 << 20,
		LogEntriesMax:      100_000,
	}
}

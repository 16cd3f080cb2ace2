package placement

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/wait"
)

// KV is a record of the system range. Its key belongs to tenant 0, the system tenant, and omits the tenant prefix.
type KV struct {
	Key, Value []byte
}

// State is the driver's part of the system range. Both methods fail without effect unless this node leads the system
// range in the given term.
type State interface {
	// Load returns all records with keys that begin with prefix, sorted by key. It sees every acknowledged save of this
	// term and earlier ones.
	Load(ctx context.Context, term uint64, prefix string) ([]KV, error)
	// Save writes and deletes records atomically. After an error the outcome is unknown, and the save may still take
	// effect. However, it cannot take effect once a later save has been acknowledged.
	Save(ctx context.Context, term uint64, puts []KV, deletes [][]byte) error
}

// Config configures a Driver.
type Config struct {
	// NodeID and ClusterID identify this node and its cluster.
	NodeID    proto.NodeID
	ClusterID []byte
	// Tick is how often the driver checks the stores and plans changes: 200 ms by default. It may be at most 500 ms,
	// because a gap of more than a second between ticks counts as a pause of the driver.
	Tick time.Duration
	// FlushEvery is how often changed records are saved: 200 ms by default. A new driver learns unsaved changes from
	// heartbeats, so a longer interval only slows down routing right after a failover.
	FlushEvery time.Duration
	// FlushMax is how many node records and how many range records one save may hold: 256 each by default.
	FlushMax int
	// SaveTimeout bounds a flush: 5 s by default.
	SaveTimeout time.Duration
	// UnreachableAfter is how long a store may send no heartbeat before it counts as unreachable: 2 s by default, which
	// is four heartbeat intervals. An unreachable store gets neither new replicas nor leaders.
	UnreachableAfter time.Duration
	// LostAfter is how long a store may send no heartbeat before its replicas are replaced: 60 s by default. With a
	// shorter time, a slow restart of a node causes its data to be copied needlessly. With a longer time, ranges lack a
	// replica for longer after a real failure.
	LostAfter time.Duration
	// IDBlock is how many ids are reserved by one save: 1000 by default. A failover skips the reserved ids that are
	// still unused.
	IDBlock uint64
	// LocalityLevels lists the keys of a node's locality map that describe failure domains, from the largest domain to
	// the smallest. The default is region, zone, rack, host.
	LocalityLevels []string
	// TenantKey returns the key of a record that exists as long as the tenant does. If it is nil, the policy of a deleted
	// tenant is kept.
	TenantKey func(proto.TenantID) string
	// ReservationsKey is the key of the internalpb.ReservationsRecord. If it is empty, no tenant has a reservation.
	ReservationsKey string
	// Merges configures merges. By default the driver begins none by itself.
	Merges Merges
	// Tenants reads what merges need to know about tenants. If it is nil, the driver begins no merges by itself.
	Tenants func(ctx context.Context) (*Tenants, error)
	// Schedule configures the planner.
	Schedule schedule.Config
	// NowMs returns the reading of a monotonic clock in milliseconds, from any starting point.
	NowMs func() int64
	// Timestamp returns a new timestamp of the oracle. Upgrades and changes of settings need it.
	Timestamp func(ctx context.Context) (proto.Timestamp, error)
	// ClockOffsets compares the nodes' wall clocks with the cluster's time (see tso.Oracle.Offsets). offsets gives the
	// milliseconds by which each node's clock is ahead of the cluster's time. lagMs is how far the cluster's time is
	// behind the majority of clocks. After a restart of all nodes, the cluster's time may jump until enough nodes have
	// reported their clocks; certain is false during that period. If ClockOffsets is nil, ClusterView reports no
	// problems with clocks.
	ClockOffsets func() (offsets map[proto.NodeID]int64, lagMs int64, certain bool)
	// Logger gets an event for each move of a replica or leader, with the reason. Nil logs nothing.
	Logger *slog.Logger
	// Events, if set, receives what has happened to nodes, ranges and settings.
	Events event.Sink
	// Wait provides the timers and blocking operations, so that a simulator can control them. Default wait.Real.
	Wait wait.Scheduler
}

// DefaultConfig returns the defaults. The caller must add NodeID, ClusterID, NowMs and Timestamp.
func DefaultConfig() Config {
	return Config{
		Tick: 200 * time.Millisecond, FlushEvery: 200 * time.Millisecond,
		FlushMax: 256, SaveTimeout: 5 * time.Second,
		UnreachableAfter: 2 * time.Second, LostAfter: time.Minute, IDBlock: 1000,
		LocalityLevels: locality.Levels(),
		Schedule:       schedule.DefaultConfig(),
	}
}

// Validate checks the config.
func (c Config) Validate() error {
	switch {
	case c.Tick <= 0 || c.FlushEvery <= 0 || c.SaveTimeout <= 0:
		return fmt.Errorf("placement: Tick, FlushEvery and SaveTimeout must be positive")
	case c.Tick.Milliseconds() > tickGapMaxMs/2:
		return fmt.Errorf("placement: Tick (%v) must be at most %d ms", c.Tick, tickGapMaxMs/2)
	case c.FlushMax < 1 || c.IDBlock < 1:
		return fmt.Errorf("placement: FlushMax and IDBlock must be positive")
	case c.UnreachableAfter < 2*c.Tick || c.LostAfter < c.UnreachableAfter:
		return fmt.Errorf("placement: UnreachableAfter (%v) must be at least two ticks "+
			"and at most LostAfter (%v)", c.UnreachableAfter, c.LostAfter)
	case c.NowMs == nil:
		return fmt.Errorf("placement: NowMs is required")
	}
	return c.Schedule.Validate()
}

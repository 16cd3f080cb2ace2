package follow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/byterate"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The errors on which a caller must act.
var (
	ErrJournalGone       = errors.New("the primary has dropped its journal, so the standby needs a new copy")
	ErrRolledBack        = errors.New("the standby was rolled back, and lacks writes that the primary's journal no longer has")
	ErrPrimaryRolledBack = errors.New("the primary was rolled back")
	ErrCopying           = errors.New("the first copy is not finished")
	errOpened            = errors.New("the tenant has stopped following its primary")
)

// Source is the cluster with the primaries. Its journal.Feed implements it. The caller may change the answers.
// Calls have no deadline, because their time depends on the bandwidth. A Source must end those that make no progress.
type Source interface {
	Begin(context.Context, *internalpb.JournalBeginRequest) (*internalpb.JournalBeginResponse, error)
	Round(context.Context, *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error)
	Rows(context.Context, *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error)
	Trim(context.Context, *internalpb.JournalTrimRequest) (*internalpb.JournalTrimResponse, error)
}

func failureError(f *internalpb.JournalFailure) error {
	if f.Gone && f.Reason == journal.ReasonNeverSent {
		return ErrPrimaryRolledBack
	}
	if f.Gone && f.Reason == journal.ReasonTrimmed {
		return ErrRolledBack
	}
	if f.Gone {
		return ErrJournalGone
	}
	if f.Reason == journal.ReasonExcess {
		return errExcess
	}
	return fmt.Errorf("the primary's journal cannot be followed: %s", f.Reason)
}

// Tenant is a standby.
type Tenant struct {
	Local, Remote proto.TenantID // its ids in this cluster and in the Source
	Journal       uint64         // proto.Pairing.Journal
	Bounded       bool           // its primary refuses writes beyond some lag
}

// at returns a position in the primary's journal.
func (t Tenant) at(ts proto.Timestamp) *internalpb.JournalTenant {
	return &internalpb.JournalTenant{Id: uint32(t.Remote), Journal: t.Journal, At: uint64(ts)}
}

// Config configures a Follower. All fields are required.
type Config struct {
	Local *journal.Journal
	// Source gets the calls with small answers. Lane returns the same cluster, on the connection of a lane.
	Source Source
	Lane   func(Lane) Source
	KV     tenant.SystemKV
	// SafePoints returns the safe points that this cluster wants at a fresh timestamp.
	SafePoints func(context.Context) (safepoint.Points, error)
	// Split splits a range at a replicated key.
	Split func(ctx context.Context, key []byte) error
	// AwaitRoom, if set, returns nil once a first copy of total bytes (0: unknown) may add rows at a replicated key. It fails while
	// the disks still have room for other writes.
	AwaitRoom func(ctx context.Context, key []byte, bytes, total uint64) error
	Logger    *slog.Logger

	ClusterVersion version.Source
}

// Follower is safe for concurrent use. Several may work on one cluster, but they then make each other's calls fail.
type Follower struct {
	cfg    Config
	ledger ledger
	copies atomic.Int32 // calls of firstCopy in progress

	mu     sync.Mutex
	states map[proto.TenantID]*state
}

// state is what a Follower remembers of a tenant, besides its position.
type state struct {
	job    *job // nil if there is none (I3)
	wanted int  // callers that wait to begin a job; Run begins none meanwhile
	due    time.Time
	err    error // of the last job of Run
	// followed is the applied position after the last round. The stored position is no reason to trim: after a switch, the old
	// primary has the position up to which the new one has yet to read its journal.
	followed proto.Timestamp
	meter    byterate.Meter // of the first copy
	volume
}

// New returns a Follower.
func New(cfg Config) *Follower {
	return &Follower{cfg: cfg, states: map[proto.TenantID]*state{},
		ledger: ledger{kv: cfg.KV, now: cfg.Local.Now, turn: make(chan struct{}, 1)}}
}

func (f *Follower) stateLocked(t proto.TenantID) *state {
	if f.states[t] == nil {
		f.states[t] = &state{}
	}
	return f.states[t]
}

// Status describes a standby.
type Status struct {
	// Received is the primary's timestamp up to which Open would keep its writes. The rows have those up to Applied.
	Received, Applied proto.Timestamp
	// Consistent is true once the first copy is finished. Until then, CopiedBytes is its progress.
	Consistent  bool
	CopiedBytes uint64
	// Copy is set while the first copy has rows left, if their size is known.
	Copy *vipkvpb.WorkProgress
	// Err says why this Follower's last attempt to advance has failed.
	Err error
}

// Status returns the status of the tenants that have a position or an error.
func (f *Follower) Status(ctx context.Context) (map[proto.TenantID]Status, error) {
	s, err := f.ledger.open(ctx)
	if err != nil {
		return nil, err
	}
	all := map[proto.TenantID]Status{}
	f.mu.Lock()
	defer f.mu.Unlock()
	for t, p := range s.positions() {
		status := Status{Received: p.received, Applied: p.applied, Consistent: p.consistent(), CopiedBytes: p.copiedBytes}
		if p.needsRows() && p.totalBytes > 0 {
			status.Copy = f.stateLocked(t).meter.Observe(p.copiedBytes, p.totalBytes)
		}
		all[t] = status
	}
	for t, st := range f.states {
		if status := all[t]; st.err != nil {
			status.Err = st.err
			all[t] = status
		}
	}
	return all, nil
}

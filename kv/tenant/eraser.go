package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// Data provides the deletions that an Eraser needs and SystemKV does not offer. Both methods are idempotent.
type Data interface {
	// EraseTenant deletes a few megabytes of a tenant's data, starting at the key `from`. It deletes all versions, on
	// all replicas, and returns the number of bytes deleted. In the first call, `from` is empty. In each later call, it
	// is the `next` that the previous call returned. An empty `next` means that all data is deleted. The range's leader
	// sets the pace, by delaying its answer.
	EraseTenant(
		ctx context.Context, t proto.TenantID, from []byte,
	) (next []byte, bytes uint64, err error)
	// EraseHistory deletes all but the newest version of a key in SystemKV.
	EraseHistory(ctx context.Context, key string) error
}

// EraserConfig configures an Eraser. All fields except Interval, StepsPerTurn and Logger are required.
type EraserConfig struct {
	KV   SystemKV
	Data Data
	// ForgetKeys removes the tenant's encryption keys from the memory of this process. The Eraser of every node calls
	// it for each tenant that is being deleted.
	ForgetKeys func(t proto.TenantID)
	// IsLeader reports whether this node leads the system range. Only then does its Eraser delete anything. It is harmless
	// if two nodes delete at the same time.
	IsLeader func() bool
	// DrainDelay is how long the Eraser waits after it has seen a deletion, before it deletes data. It must be at least
	// AuthConfig.Grace plus the maximum duration of a request. Otherwise a late request of the tenant could write to a
	// span that the Eraser has already cleared, and that data would never be deleted.
	DrainDelay time.Duration
	// Interval is how often the Eraser looks for deletions. Default: 5 seconds.
	Interval time.Duration
	// StepsPerTurn is how many calls of Data.EraseTenant one tenant gets before the progress is saved and the next
	// tenant has its turn. Default: 64.
	StepsPerTurn int
	Logger       *slog.Logger
}

// pauseMin is the shortest pause between two pieces of background work.
const pauseMin = 5 * time.Millisecond

// Eraser completes the deletion that Registry.Delete began. First it deletes the older versions of the tenant's record,
// which contain the tenant's encryption keys. Then it deletes the tenant's data and credentials. Finally it deletes the
// tenant's record and frees the name. Progress is saved, so the Eraser of any node can resume the work.
type Eraser struct {
	cfg  EraserConfig
	seen map[proto.TenantID]*seenDeletion // owned by Run
}

// seenDeletion is what one Eraser knows of a deletion besides its record.
type seenDeletion struct {
	since time.Time
	// The rows of a tenant that has never served may be filling the disks, and no client can miss them. So an early pass deletes
	// them before DrainDelay has passed. Its position is not saved, because the final pass must find late writes anywhere.
	earlyNext []byte
	earlyDone bool
}

// NewEraser returns an Eraser and sets the defaults.
func NewEraser(cfg EraserConfig) *Eraser {
	if cfg.Interval <= 0 {
		cfg.Interval = 5 * time.Second
	}
	if cfg.StepsPerTurn <= 0 {
		cfg.StepsPerTurn = 64
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Eraser{cfg: cfg}
}

// Run works until ctx ends, then returns nil.
func (e *Eraser) Run(ctx context.Context) error {
	return repeat(ctx, e.cfg.Interval, func() bool { return e.advanceAll(ctx) })
}

// repeat calls work() at the given interval. When work() returns true, the next call follows after a short pause
// instead. repeat returns nil when ctx ends.
func repeat(ctx context.Context, interval time.Duration, work func() (more bool)) error {
	for pause := interval; (wait.Real{}).Sleep(ctx, pause) == nil; {
		pause = interval
		if work() {
			pause = pauseMin
		}
	}
	return nil
}

// advanceAll calls ForgetKeys for each pending deletion. If this node leads the system range, it also does the next
// part of each deletion. It returns true if more work can be done right away.
func (e *Eraser) advanceAll(ctx context.Context) (moreWork bool) {
	list, err := listDeletions(ctx, e.cfg.KV)
	if err != nil {
		return false // probably the system range has no leader; try again after Interval
	}
	// Rebuild seen, so that completed deletions drop out of it.
	seen := make(map[proto.TenantID]*seenDeletion, len(list))
	for _, d := range list {
		seen[d.tenant] = cmp.Or(e.seen[d.tenant], &seenDeletion{since: time.Now()})
		e.cfg.ForgetKeys(d.tenant)
	}
	e.seen = seen
	for _, d := range list {
		if !e.cfg.IsLeader() {
			return false
		}
		more, err := e.advance(ctx, d)
		if err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("deleting a tenant failed, trying again", "tenant", d.tenant, "error", err)
		}
		moreWork = moreWork || more && err == nil
	}
	return moreWork
}

// advance does a part of one deletion and saves the progress. It returns true if the next part can follow immediately.
func (e *Eraser) advance(ctx context.Context, d deletion) (more bool, err error) {
	if !d.record.KeysDestroyed {
		if err := e.cfg.Data.EraseHistory(ctx, idKey(d.tenant)); err != nil {
			return false, fmt.Errorf("destroy the tenant's keys: %w", err)
		}
		d.record.KeysDestroyed = true
		return true, e.saveProgress(ctx, d)
	}
	seen, position := e.seen[d.tenant], &d.record.Next
	early := time.Since(seen.since) < e.cfg.DrainDelay
	if early {
		if !d.record.NeverServed || seen.earlyDone {
			return false, nil
		}
		position = &seen.earlyNext
	}
	for range e.cfg.StepsPerTurn {
		next, bytes, err := e.cfg.Data.EraseTenant(ctx, d.tenant, *position)
		if err != nil {
			return false, errors.Join(fmt.Errorf("delete the tenant's data: %w", err),
				e.saveProgress(ctx, d))
		}
		d.record.BytesDeleted += bytes
		if len(next) == 0 && early {
			seen.earlyDone = true
			return false, e.saveProgress(ctx, d)
		}
		if len(next) == 0 {
			return false, e.finish(ctx, d)
		}
		*position = next
	}
	return true, e.saveProgress(ctx, d)
}

// saveProgress saves the progress, unless another node's Eraser has changed the DeletionRecord since it was read.
func (e *Eraser) saveProgress(ctx context.Context, d deletion) error {
	m, err := putRecord(deletionKey(d.tenant), d.record)
	if err != nil {
		return err
	}
	err = e.cfg.KV.Commit(ctx, []Condition{{deletionKey(d.tenant), d.version}}, []Mutation{m})
	if _, failed := failedCondition(err); failed {
		return nil
	}
	return err
}

// finish deletes the tenant's credentials, token keys and roles, and then its records and its name in one Commit. The
// tenant's id is never reused, because ids only increase.
func (e *Eraser) finish(ctx context.Context, d deletion) error {
	for _, list := range []struct{ prefix, twinPrefix string }{
		{credentialPrefixOf(d.tenant), apiKeyPrefix},
		{tokenKeyListPrefixOf(d.tenant), tokenKeyPrefix},
		{rolePrefixOf(d.tenant), ""},
		{loadMarkPrefix(d.tenant), ""},
	} {
		if err := e.deleteList(ctx, list.prefix, list.twinPrefix); err != nil {
			return fmt.Errorf("delete the records under %s: %w", list.prefix, err)
		}
	}
	err := e.cfg.KV.Commit(ctx, []Condition{{deletionKey(d.tenant), d.version}}, []Mutation{
		{Key: deletionKey(d.tenant), Delete: true}, {Key: idKey(d.tenant), Delete: true},
		{Key: nameKey(d.record.Name), Delete: true}, {Key: stampKey(d.tenant), Delete: true},
	})
	if _, failed := failedCondition(err); failed {
		return nil // another node's Eraser has changed the DeletionRecord
	}
	if err != nil {
		return fmt.Errorf("delete the tenant's records: %w", err)
	}
	e.cfg.Logger.Info("tenant deleted", "tenant", d.tenant, "bytes", d.record.BytesDeleted)
	return nil
}

// deleteList deletes all records with a prefix. If twinPrefix is not empty, each has a second record, whose key has
// twinPrefix in place of prefix. The two are deleted in the same Commit.
func (e *Eraser) deleteList(ctx context.Context, prefix, twinPrefix string) error {
	items, err := e.cfg.KV.Scan(ctx, prefix)
	if err != nil {
		return err
	}
	const itemsPerCommit = 1000
	for chunk := range slices.Chunk(items, itemsPerCommit) {
		var deletes []Mutation
		for _, item := range chunk {
			deletes = append(deletes, Mutation{Key: item.Key, Delete: true})
			if twinPrefix != "" {
				deletes = append(deletes, Mutation{Key: twinPrefix + item.Key[len(prefix):], Delete: true})
			}
		}
		if err := e.cfg.KV.Commit(ctx, nil, deletes); err != nil {
			return err
		}
	}
	return nil
}

// deletion is a DeletionRecord with its tenant and version.
type deletion struct {
	tenant  proto.TenantID
	version uint64
	record  *internalpb.DeletionRecord
}

// listDeletions returns the tenants that are being deleted, ordered by id.
func listDeletions(ctx context.Context, kv SystemKV) ([]deletion, error) {
	items, err := kv.Scan(ctx, deletionPrefix)
	if err != nil {
		return nil, fmt.Errorf("list deletions: %w", err)
	}
	list := make([]deletion, len(items))
	for i, item := range items {
		d := deletion{version: item.Version, record: new(internalpb.DeletionRecord)}
		if d.tenant, err = parseDeletionKey(item.Key); err != nil {
			return nil, err
		}
		if err := unmarshal(item, d.record); err != nil {
			return nil, err
		}
		list[i] = d
	}
	return list, nil
}

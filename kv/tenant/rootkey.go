package tenant

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/vipkv/vipkv/encryption"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// RootKeyRecordKey is the key under which the RootKeyRecord is stored.
const RootKeyRecordKey = "root-key"

// RootKey returns the active root key of the cluster. While the result's Done field is false, some records still need
// older root keys.
func (r *Registry) RootKey(ctx context.Context) (*internalpb.RootKeyRecord, error) {
	record, _, err := r.rootKey(ctx)
	return record, err
}

// RootKeyChanged returns the timestamp since which the active root key has wrapped all tenants' keys. It is 0 if the root key has
// never changed, and during a change.
func (r *Registry) RootKeyChanged(ctx context.Context) (uint64, error) {
	record, version, err := r.rootKey(ctx)
	if err != nil || !record.Done || record.Next == "" {
		return 0, err
	}
	return version, nil // the write that sets Done is the record's last
}

// rootKey returns the RootKeyRecord and its version. If no record is stored yet, it returns a record for
// RegistryConfig.RootKey, with version 0.
func (r *Registry) rootKey(ctx context.Context) (*internalpb.RootKeyRecord, uint64, error) {
	record := new(internalpb.RootKeyRecord)
	version, err := getRecord(ctx, r.cfg.KV, RootKeyRecordKey, record)
	if err == nil && version == 0 {
		first := r.cfg.RootKey
		record.Id, record.Fingerprint, record.Done = first.ID, first.Fingerprint, !r.cfg.OtherRootKeys
	}
	return record, version, err
}

// EnsureRootKey is RootKey, but also stores the record if there is none. From then on, only ActivateRootKey changes the
// active key. The caller must lead the system range, and seal with RegistryConfig.RootKey unless a record is stored.
func (r *Registry) EnsureRootKey(ctx context.Context) (*internalpb.RootKeyRecord, error) {
	record, version, err := r.rootKey(ctx)
	if err != nil || version != 0 {
		return record, err
	}
	return record, r.putRootKey(ctx, record, 0)
}

// ActivateRootKey makes a root key the active one. Every node must already have it. From now on the key wraps the keys
// of new tenants, and a Resealer re-encrypts the existing records with it. Activating the active key changes nothing.
func (r *Registry) ActivateRootKey(ctx context.Context, key encryption.RootKey) error {
	record, version, err := r.rootKey(ctx)
	if err != nil || record.Fingerprint == key.Fingerprint {
		return err
	}
	return r.putRootKey(ctx, &internalpb.RootKeyRecord{Id: key.ID, Fingerprint: key.Fingerprint}, version)
}

// putRootKey stores the RootKeyRecord if the stored one has the given version.
func (r *Registry) putRootKey(ctx context.Context, record *internalpb.RootKeyRecord, version uint64) error {
	m, err := putRecord(RootKeyRecordKey, record)
	if err != nil {
		return err
	}
	err = r.cfg.KV.Commit(ctx, []Condition{{RootKeyRecordKey, version}}, []Mutation{m})
	if err != nil {
		return fmt.Errorf("activate root key %s: %w", record.Id, err)
	}
	return nil
}

// Records provides the operations that a Resealer needs and SystemKV does not offer. Both methods are idempotent.
type Records interface {
	// Keys returns up to limit keys of SystemKV in ascending order, starting with the first key greater than `after`.
	Keys(ctx context.Context, after string, limit int) ([]string, error)
	// EraseHistory deletes all but the newest version of a key in SystemKV.
	EraseHistory(ctx context.Context, key string) error
}

// ResealerConfig configures a Resealer. All fields except Interval and Logger are required.
type ResealerConfig struct {
	KV      SystemKV
	Service encryption.KeyService
	Records Records
	// SkipRewrite returns true for a record that other code rewrites regularly. Those writes already seal the record
	// with the new root key, so the Resealer only deletes its older versions.
	SkipRewrite func(key string) bool
	// IsLeader reports whether this node leads the system range. The Resealer works only while it does.
	IsLeader func() bool
	// UseRootKey makes this process seal the records of tenant 0 with the root key that has the given id. Only the
	// leader of the system range seals records. The Resealer does not tell other nodes, so a node that becomes leader
	// must read the RootKeyRecord and switch to the active key itself.
	UseRootKey func(rootKeyID string) error
	// DrainDelay is how long the Resealer waits after calling UseRootKey. It must be long enough for all writes that
	// were sealed with the old key to finish.
	DrainDelay time.Duration
	// Yield, if set, waits until the store's gate allows a step of background work.
	Yield func(context.Context) error
	// Interval is how often the Resealer looks for work. Default: 5 seconds.
	Interval time.Duration
	Logger   *slog.Logger
}

// resealPageSize is how many records are sealed between two saves of the progress.
const resealPageSize = 100

// Resealer re-encrypts the records of tenant 0 when the root key changes. After another root key has become active, it
// writes all records again, with the tenants' keys wrapped by the new key, and deletes the older versions. Progress is
// saved, so the Resealer of any node can resume the work.
//
// The Resealer skips deleted records. Their old versions stay sealed by the old root key until garbage collection
// removes them. These versions contain no encryption keys of tenants, because the Eraser destroys a tenant's keys
// before it deletes the tenant's record.
type Resealer struct {
	cfg         ResealerConfig
	activeKeyID string    // the id last passed to UseRootKey; "" while not the leader; owned by Run
	activeSince time.Time // when UseRootKey was called
}

// NewResealer returns a Resealer and sets the defaults.
func NewResealer(cfg ResealerConfig) *Resealer {
	if cfg.Interval <= 0 {
		cfg.Interval = 5 * time.Second
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Yield == nil {
		cfg.Yield = context.Context.Err
	}
	return &Resealer{cfg: cfg}
}

// Run works until ctx ends, then returns nil.
func (s *Resealer) Run(ctx context.Context) error {
	return repeat(ctx, s.cfg.Interval, func() bool {
		more, err := s.resealNextPage(ctx)
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("replacing the root key failed, trying again", "error", err)
		}
		return more && err == nil
	})
}

// resealNextPage seals a page of records. It returns true if the next page can follow immediately.
func (s *Resealer) resealNextPage(ctx context.Context) (more bool, err error) {
	if !s.cfg.IsLeader() {
		s.activeKeyID = ""
		return false, nil
	}
	record := new(internalpb.RootKeyRecord)
	version, err := getRecord(ctx, s.cfg.KV, RootKeyRecordKey, record)
	if err != nil || version == 0 || record.Done {
		return false, err
	}
	if s.activeKeyID != record.Id {
		if err := s.cfg.UseRootKey(record.Id); err != nil {
			return false, err
		}
		s.activeKeyID, s.activeSince = record.Id, time.Now()
	}
	if time.Since(s.activeSince) < s.cfg.DrainDelay {
		return false, nil
	}
	if err := s.cfg.Yield(ctx); err != nil {
		return false, err
	}
	keys, err := s.cfg.Records.Keys(ctx, record.Next, resealPageSize)
	if err != nil {
		return false, fmt.Errorf("list records: %w", err)
	}
	for _, key := range keys {
		if err := s.reseal(ctx, key, record.Id); err != nil {
			return false, fmt.Errorf("reseal record %s: %w", key, err)
		}
		record.Next = key
	}
	if len(keys) == 0 {
		// All other records are resealed. The RootKeyRecord itself needs no rewrite, because each save of the progress
		// has sealed it with the new key. Its old versions must be erased before Done is set: once Done is set, a
		// failed erasure would not be retried.
		if err := s.cfg.Records.EraseHistory(ctx, RootKeyRecordKey); err != nil {
			return false, fmt.Errorf("erase the history of %s: %w", RootKeyRecordKey, err)
		}
		record.Done = true
	}
	m, err := putRecord(RootKeyRecordKey, record)
	if err != nil {
		return false, err
	}
	err = s.cfg.KV.Commit(ctx, []Condition{{RootKeyRecordKey, version}}, []Mutation{m})
	if _, failed := failedCondition(err); failed {
		return false, nil // ActivateRootKey or another node's Resealer has changed the record
	}
	if err == nil && record.Done {
		s.cfg.Logger.Info("the root key is replaced: older root keys are no longer needed",
			"key", record.Id)
	}
	return !record.Done, err
}

// reseal rewrites a record and deletes its older versions. For the RootKeyRecord, and for keys that SkipRewrite
// selects, it only deletes the older versions.
func (s *Resealer) reseal(ctx context.Context, key, rootKeyID string) error {
	if !s.cfg.SkipRewrite(key) && key != RootKeyRecordKey {
		if found, err := s.rewrite(ctx, key, rootKeyID); err != nil || !found {
			return err
		}
	}
	return s.cfg.Records.EraseHistory(ctx, key)
}

// rewrite writes a record again, which seals it with the active root key. The content stays the same, except that the
// encryption keys in a tenant's record are wrapped again with the given root key. It retries after a conflicting write.
func (s *Resealer) rewrite(ctx context.Context, key, rootKeyID string) (found bool, err error) {
	for {
		value, version, found, err := s.cfg.KV.Get(ctx, key)
		if err != nil || !found {
			return false, err
		}
		if strings.HasPrefix(key, idPrefix) || key == internalKey {
			if value, err = s.rewrap(ctx, Item{Key: key, Value: value}, rootKeyID); err != nil {
				return true, err
			}
		}
		err = s.cfg.KV.Commit(ctx,
			[]Condition{{key, version}}, []Mutation{{Key: key, Value: value}})
		if _, conflict := failedCondition(err); !conflict {
			return true, err
		}
	}
}

// rewrap returns a tenant's record with its keys wrapped by the root key.
func (s *Resealer) rewrap(ctx context.Context, item Item, rootKeyID string) ([]byte, error) {
	record := new(internalpb.TenantRecord)
	if err := unmarshal(item, record); err != nil || record.Keys == nil {
		return item.Value, err
	}
	keys, err := encryption.Rewrap(ctx, s.cfg.Service, rootKeyID, record.Keys)
	if err != nil {
		return nil, err // for example, this node's keyfile lacks the old root key
	}
	record.Keys = keys
	m, err := putRecord(item.Key, record)
	return m.Value, err
}

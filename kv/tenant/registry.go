package tenant

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The phases of a tenant. Registry.Create sets active; Suspend, Resume and Delete change it. The last phase, deleted,
// is never stored: KeysOf reports it for a tenant whose record is gone.
const (
	active    = vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE
	suspended = vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
	deleting  = vipkvpb.TenantPhase_TENANT_PHASE_DELETING
	restoring = vipkvpb.TenantPhase_TENANT_PHASE_RESTORING
	deleted   = vipkvpb.TenantPhase_TENANT_PHASE_DELETED
)

const (
	nameLengthMax  = 63
	nameRule       = "must be 1 to 63 of a-z 0-9 . _ -, the first a letter or digit"
	createAttempts = 16 // limit on attempts when a Create races with other calls of Create
	changeAttempts = 16 // limit on attempts when a change races with other changes of the record
)

// RegistryConfig configures a Registry. KV, Service, Pepper, RootKey and Fingerprint are required.
type RegistryConfig struct {
	KV      SystemKV
	Service encryption.KeyService // wraps the tenants' encryption keys with a root key
	Pepper  []byte                // encryption.Keyfile.Pepper
	// RootKey counts as the active root key while no RootKeyRecord is stored.
	RootKey encryption.RootKey
	// OtherRootKeys is true if other root keys may have sealed records while no RootKeyRecord was stored. They count as
	// needed until a Resealer has rewritten all records.
	OtherRootKeys bool
	// Fingerprint returns the certificate authority's fingerprint, which is embedded in new credentials.
	Fingerprint func(ctx context.Context) (string, error)
	Now         func() time.Time // default: time.Now
	// ClusterTime returns the cluster's time, which timestamps follow. Default: Now.
	ClusterTime func() time.Time
	// Calendar returns the date by which credentials expire. Default: ClusterTime.
	Calendar func() time.Time
	// EarliestMs returns the calendar, or the time of most nodes' clocks if that is earlier. Default: the earlier of Calendar and Now.
	EarliestMs func() int64
	// Timestamp returns a fresh timestamp. Default: that of ClusterTime.
	Timestamp func(context.Context) (proto.Timestamp, error)
	// Cluster is the cluster's id in hexadecimal. It is stored with the keys that the cluster makes in key services.
	Cluster string
	// MayBeCopy, if set, returns false if this cluster is known not to be a copy of another.
	MayBeCopy func(context.Context) (bool, error)
	// ClusterVersion says which gates are open. Default: none.
	ClusterVersion version.Source
	// TryKeys, if set, fails if a node cannot unwrap new keys of an external key service. They are then not stored.
	TryKeys func(ctx context.Context, keys *internalpb.TenantKeys) error
	// Branched is AuthConfig.Branched.
	Branched <-chan struct{}
}

// Registry manages tenants and credentials. Safe for concurrent use.
type Registry struct {
	cfg       RegistryConfig
	unguarded SystemKV // cfg.KV without its pairGuard
	creations creationQueue
	census    census
	unexpired unexpiredCache
}

// NewRegistry returns a Registry, or an error when the configuration is incomplete.
func NewRegistry(cfg RegistryConfig) (*Registry, error) {
	if cfg.KV == nil || cfg.Service == nil || cfg.Fingerprint == nil || cfg.RootKey.ID == "" ||
		len(cfg.Pepper) != encryption.KeyLength {
		return nil, fmt.Errorf("registry of tenants: KV, Service, RootKey, Fingerprint "+
			"and a Pepper of %d bytes are required", encryption.KeyLength)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.ClusterTime == nil {
		cfg.ClusterTime = cfg.Now
	}
	if cfg.Calendar == nil {
		cfg.Calendar = cfg.ClusterTime
	}
	if cfg.EarliestMs == nil {
		cfg.EarliestMs = func() int64 { return min(cfg.Calendar().UnixMilli(), cfg.Now().UnixMilli()) }
	}
	if cfg.Timestamp == nil {
		cfg.Timestamp = func(context.Context) (proto.Timestamp, error) {
			return proto.MakeTimestamp(cfg.ClusterTime().UnixMilli(), 0), nil
		}
	}
	unguarded := revisionKV{reservationsKV{stampsKV{cfg.KV}}, cfg.ClusterVersion}
	cfg.KV = pairGuard{unguarded, cfg.ClusterVersion}
	return &Registry{cfg: cfg, unguarded: unguarded, census: census{turn: make(chan struct{}, 1)}}, nil
}

// CheckName returns a *rpcerr.InvalidArgumentError unless name is a valid tenant name: 1 to 63 lowercase letters,
// digits, dots, underscores or hyphens, beginning with a letter or digit.
func CheckName(name string) error {
	const first, rest = "abcdefghijklmnopqrstuvwxyz0123456789", "._-"
	if name == "" || len(name) > nameLengthMax || strings.IndexByte(first, name[0]) < 0 ||
		strings.Trim(name, first+rest) != "" {
		return rpcerr.Invalid("name", nameRule)
	}
	return nil
}

// Get returns the tenant with the name, or *NotFoundError.
func (r *Registry) Get(ctx context.Context, name string) (*internalpb.TenantRecord, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	ref := new(internalpb.TenantRecord)
	version, err := getRecord(ctx, r.cfg.KV, nameKey(name), ref)
	if err != nil {
		return nil, err
	}
	if version == 0 {
		return nil, &NotFoundError{What: fmt.Sprintf("tenant %q", name)}
	}
	return r.ByID(ctx, proto.TenantID(ref.Id))
}

// ByID returns the tenant with the id, or *NotFoundError.
func (r *Registry) ByID(ctx context.Context, id proto.TenantID) (*internalpb.TenantRecord, error) {
	return byID(ctx, r.cfg.KV, id)
}

func byID(ctx context.Context, kv SystemKV, id proto.TenantID) (*internalpb.TenantRecord, error) {
	record := new(internalpb.TenantRecord)
	version, err := getRecord(ctx, kv, idKey(id), record)
	if err != nil {
		return nil, err
	}
	if version == 0 {
		return nil, &NotFoundError{What: fmt.Sprintf("tenant %d", id)}
	}
	return record, nil
}

// KeysOf returns a tenant's wrapped keys. An encryption.Keyring calls it to load them. For a tenant that is suspended
// or deleted it returns *rpcerr.TenantStateError, unless only a recovery has suspended it.
func (r *Registry) KeysOf(ctx context.Context, id proto.TenantID) (*internalpb.TenantKeys, error) {
	record, err := r.ByID(ctx, id)
	var gone *NotFoundError
	if errors.As(err, &gone) {
		record, err = &internalpb.TenantRecord{Phase: deleted}, nil
	}
	if err != nil {
		return nil, err
	}
	if err := r.CheckActiveOrHeld(ctx, record); err != nil && record.Phase != restoring {
		return nil, err
	}
	return record.Keys, nil
}

// checkActive returns a *rpcerr.TenantStateError unless the tenant is active.
func checkActive(record *internalpb.TenantRecord) error {
	if record.Phase == active {
		return nil
	}
	return &rpcerr.TenantStateError{TenantState: &vipkvpb.TenantState{Phase: record.Phase,
		Replacing: record.Phase == suspended && record.SuspendedForSwap}}
}

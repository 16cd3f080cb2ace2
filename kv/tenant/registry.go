package tenant

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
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
	deleted   = vipkvpb.TenantPhase_TENANT_PHASE_DELETED
)

const (
	nameLengthMax  = 63
	nameRule       = "must be 1 to 63 of a-z 0-9 . _ -, the first a letter or digit"
	createAttempts = 16 // limit on attempts when a Create races with other calls of Create
	changeAttempts = 16 // limit on attempts when a change races with other changes of the record
)

// RegistryConfig configures a Registry. All fields except Now are required.
type RegistryConfig struct {
	KV      SystemKV
	Service encryption.KeyService // wraps the tenants' encryption keys with a root key
	Pepper  []byte                // encryption.Keyfile.Pepper
	// RootKey counts as the active root key until ActivateRootKey is first called. Pass the result of
	// encryption.Keyfile.Active.
	RootKey encryption.RootKey
	// Fingerprint returns the certificate authority's fingerprint, which is embedded in new credentials.
	Fingerprint func(ctx context.Context) (string, error)
	Now         func() time.Time // default: time.Now
	// ClusterTime returns the cluster's time, by which credentials expire. Default: Now.
	ClusterTime func() time.Time
	// ClusterVersion says which gates are open. Default: none.
	ClusterVersion version.Source
}

// Registry manages tenants and credentials. It has no state; safe for concurrent use.
type Registry struct{ cfg RegistryConfig }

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
	cfg.KV = revisionKV{cfg.KV, cfg.ClusterVersion}
	return &Registry{cfg: cfg}, nil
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

// Create makes a tenant with its encryption keys and its first credential, atomically. Errors: *AlreadyExistsError,
// *rpcerr.InvalidArgumentError, *rpcerr.ThrottledError when too many calls of Create race, *rpcerr.AmbiguousError, and
// those of the key service. After an AmbiguousError, Get shows whether the tenant exists. If the tenant does exist, its
// first credential is lost; CreateCredential makes another.
func (r *Registry) Create(
	ctx context.Context, name string,
) (*internalpb.TenantRecord, Credential, error) {
	if err := CheckName(name); err != nil {
		return nil, Credential{}, err
	}
	for range createAttempts {
		record, credential, err := r.tryCreate(ctx, name)
		var taken *AlreadyExistsError
		switch _, raced := failedCondition(err); {
		case err == nil || errors.As(err, &taken):
			return record, credential, err
		case !raced:
			return nil, Credential{}, fmt.Errorf("create tenant %s: %w", name, err)
		}
	}
	return nil, Credential{}, rpcerr.Throttled("too many tenants are being created", time.Second)
}

// tryCreate makes one attempt to create a tenant. It returns *AlreadyExistsError if the name is taken. A
// ConditionFailedError means that the attempt lost a race with another write, and should be retried.
func (r *Registry) tryCreate(
	ctx context.Context, name string,
) (*internalpb.TenantRecord, Credential, error) {
	if _, _, taken, err := r.cfg.KV.Get(ctx, nameKey(name)); err != nil || taken {
		if taken {
			err = &AlreadyExistsError{Name: name}
		}
		return nil, Credential{}, err
	}
	alloc := &internalpb.AllocatorRecord{Next: 1}
	version, err := getRecord(ctx, r.cfg.KV, allocKey, alloc)
	if err != nil {
		return nil, Credential{}, err
	}
	id := proto.TenantID(alloc.Next)
	if alloc.Next == 0 || alloc.Next >= uint64(keys.InternalTenant) {
		return nil, Credential{},
			fmt.Errorf("cannot allocate a tenant id: %d is outside 1 to %d", alloc.Next, keys.InternalTenant-1)
	}
	root, rootVersion, err := r.rootKey(ctx)
	if err != nil {
		return nil, Credential{}, err
	}
	wrapped, err := encryption.NewTenantKeys(ctx, r.cfg.Service, root.Id, id, r.cfg.Now())
	if err != nil {
		return nil, Credential{}, err
	}
	quotas, err := r.Quotas(ctx)
	if err != nil {
		return nil, Credential{}, err
	}
	record := &internalpb.TenantRecord{
		Id: uint32(id), Name: name, Phase: active, CreatedMs: r.cfg.Now().UnixMilli(), Keys: wrapped,
		Quota: quotas.ForNewTenants,
	}
	credential, info, err := r.issue(ctx, "")
	if err != nil {
		return nil, Credential{}, err
	}
	mutations, err := r.credentialMutations(credential, id, info)
	if err != nil {
		return nil, Credential{}, err
	}
	conditions := []Condition{
		{nameKey(name), 0},              // the name is free
		{allocKey, version},             // no other tenant was created meanwhile
		{idKey(id), 0},                  // the tenant id is unused
		{mutations[0].Key, 0},           // the credential's key id is unused
		{RootKeyRecordKey, rootVersion}, // the root key has not been replaced meanwhile
	}
	more, err := tenantMutations(record)
	if err != nil {
		return nil, Credential{}, err
	}
	err = r.cfg.KV.Commit(ctx, conditions, append(mutations, more...))
	if err := r.resolveAmbiguous(ctx, record, err); err != nil {
		return nil, Credential{}, err
	}
	return record, credential, nil
}

// tenantMutations returns the writes for a new tenant's records and for the allocation of its id.
func tenantMutations(record *internalpb.TenantRecord) ([]Mutation, error) {
	underID, err1 := putRecord(idKey(proto.TenantID(record.Id)), record)
	ref := &internalpb.TenantRecord{Id: record.Id, Name: record.Name}
	underName, err2 := putRecord(nameKey(record.Name), ref)
	alloc, err3 := putRecord(allocKey, &internalpb.AllocatorRecord{Next: uint64(record.Id) + 1})
	return []Mutation{underID, underName, alloc}, errors.Join(err1, err2, err3)
}

// resolveAmbiguous checks whether an ambiguous commit has created the tenant. If err is not an AmbiguousError, it
// returns err unchanged. Otherwise it reads the stored record and compares Keys.DomainId, which is random and so
// identifies the attempt. If the ids match, the commit succeeded, and resolveAmbiguous returns nil. If they differ or
// the read fails, it returns err, because the commit may still take effect later.
func (r *Registry) resolveAmbiguous(
	ctx context.Context, record *internalpb.TenantRecord, err error,
) error {
	if !isAmbiguous(err) {
		return err
	}
	stored := new(internalpb.TenantRecord)
	_, readErr := getRecord(ctx, r.cfg.KV, idKey(proto.TenantID(record.Id)), stored)
	if readErr != nil || stored.GetKeys().GetDomainId() != record.Keys.DomainId {
		return err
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

// KeysOf returns a tenant's wrapped keys. An encryption.Keyring calls it to load them. For a tenant that is not active
// or was deleted it returns *rpcerr.TenantStateError.
func (r *Registry) KeysOf(ctx context.Context, id proto.TenantID) (*internalpb.TenantKeys, error) {
	record, err := r.ByID(ctx, id)
	var gone *NotFoundError
	if errors.As(err, &gone) {
		record, err = &internalpb.TenantRecord{Phase: deleted}, nil
	}
	if err != nil {
		return nil, err
	}
	if err := checkActive(record); err != nil {
		return nil, err
	}
	return record.Keys, nil
}

// checkActive returns a *rpcerr.TenantStateError unless the tenant is active.
func checkActive(record *internalpb.TenantRecord) error {
	if record.Phase == active {
		return nil
	}
	return &rpcerr.TenantStateError{TenantState: &vipkvpb.TenantState{Phase: record.Phase}}
}

// List returns all tenants, ordered by id.
func (r *Registry) List(ctx context.Context) ([]*internalpb.TenantRecord, error) {
	items, err := r.cfg.KV.Scan(ctx, idPrefix)
	if err != nil {
		return nil, fmt.Errorf("list tenants: %w", err)
	}
	records := make([]*internalpb.TenantRecord, len(items))
	for i, item := range items {
		records[i] = new(internalpb.TenantRecord)
		if err := unmarshal(item, records[i]); err != nil {
			return nil, fmt.Errorf("list tenants: %w", err)
		}
	}
	return records, nil
}

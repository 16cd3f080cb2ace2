package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// creationsMax bounds the tenants that one Commit creates.
	creationsMax = 128
	// creationTimeout bounds the attempts for one batch of creations.
	creationTimeout = 10 * time.Second
)

// creationQueue holds the calls of Create that wait for their Commit. All creations change the allocator's record, so
// separate Commits would conflict. Instead one goroutine commits all that have arrived meanwhile together.
type creationQueue struct {
	mu      sync.Mutex
	waiting []*creation
	running bool // the goroutine runs; it ends when nothing waits
}

// creation is one call of Create. The queue's goroutine sets the results, and then closes done.
type creation struct {
	name       string
	keys       *internalpb.TenantKeys // from externalKeys; nil: the keyfile wraps new keys
	origin     *vipkvpb.TenantOrigin  // if set, the tenant is restoring, and gets no credential
	eras       Eras                   // of the origin
	record     *internalpb.TenantRecord
	credential Credential
	err        error
	done       chan struct{}
}

// Create makes a tenant with its encryption keys and its first credential, atomically. Errors: *AlreadyExistsError,
// *rpcerr.InvalidArgumentError, *rpcerr.ThrottledError when too many calls of Create race, *rpcerr.AmbiguousError, and
// those of the key service. After an AmbiguousError, Get shows whether the tenant exists. If the tenant does exist, its
// first credential is lost; CreateCredential makes another.
func (r *Registry) Create(ctx context.Context, name string) (*internalpb.TenantRecord, Credential, error) {
	return r.CreateUnder(ctx, name, encryption.KeyfileService)
}

// CreateUnder is Create for a tenant whose keys the named key service wraps.
func (r *Registry) CreateUnder(ctx context.Context, name, service string) (*internalpb.TenantRecord, Credential, error) {
	return r.create(ctx, name, service, nil, nil)
}

// create queues a creation, and waits for its results. For origin, see creation.
func (r *Registry) create(
	ctx context.Context, name, service string, origin *vipkvpb.TenantOrigin, eras Eras,
) (*internalpb.TenantRecord, Credential, error) {
	if err := CheckName(name); err != nil {
		return nil, Credential{}, err
	}
	// The Commit checks the name again, but a name that is taken would cost the whole batch an attempt.
	if _, _, taken, err := r.cfg.KV.Get(ctx, nameKey(name)); err != nil {
		return nil, Credential{}, fmt.Errorf("create tenant %s: %w", name, err)
	} else if taken {
		return nil, Credential{}, &AlreadyExistsError{Name: name}
	}
	wrapped, err := r.externalKeys(ctx, service)
	if err != nil {
		return nil, Credential{}, err
	}
	c := &creation{name: name, keys: wrapped, origin: origin, eras: eras, done: make(chan struct{})}
	if start := r.creations.add(c); start {
		go r.createWaiting()
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if r.creations.withdraw(c) {
			return nil, Credential{}, fmt.Errorf("create tenant %s: %w", name, ctx.Err())
		}
		return nil, Credential{}, rpcerr.Ambiguous("the call ended while the tenant was being created")
	}
	if c.err != nil {
		return nil, Credential{}, c.err
	}
	return c.record, c.credential, nil
}

// add queues a creation. If start is true, the caller must start the queue's goroutine.
func (q *creationQueue) add(c *creation) (start bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, c)
	start, q.running = !q.running, true
	return start
}

// withdraw removes a creation from the queue. It returns false if the creation has begun.
func (q *creationQueue) withdraw(c *creation) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := len(q.waiting)
	q.waiting = slices.DeleteFunc(q.waiting, func(other *creation) bool { return other == c })
	return len(q.waiting) < before
}

// take returns the next batch, whose names differ. If it is empty, the queue's goroutine must end.
func (q *creationQueue) take() (batch []*creation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	names := map[string]bool{}
	q.waiting = slices.DeleteFunc(q.waiting, func(c *creation) bool {
		if len(batch) == creationsMax || names[c.name] {
			return false
		}
		batch, names[c.name] = append(batch, c), true
		return true
	})
	q.running = len(batch) > 0
	return batch
}

// createWaiting is the goroutine of the creationQueue. Its context belongs to no caller, so that a caller who gives up
// does not fail the others.
func (r *Registry) createWaiting() {
	for batch := r.creations.take(); len(batch) > 0; batch = r.creations.take() {
		ctx, cancel := context.WithTimeout(context.Background(), creationTimeout)
		r.createBatch(ctx, batch)
		cancel()
	}
}

// createBatch carries out creations, and ends each of them.
func (r *Registry) createBatch(ctx context.Context, batch []*creation) {
	for races := 0; len(batch) > 0; {
		err := r.tryCreate(ctx, batch)
		index, failed := failedCondition(err)
		if failed && index < len(batch) {
			batch[index].err = &AlreadyExistsError{Name: batch[index].name}
			close(batch[index].done)
			batch = slices.Delete(batch, index, index+1)
			continue
		}
		if failed {
			if races++; races < createAttempts {
				continue
			}
			err = rpcerr.Throttled("too many tenants are being created", time.Second)
		}
		for _, c := range batch {
			if err != nil {
				c.err = fmt.Errorf("create tenant %s: %w", c.name, err)
			}
			close(c.done)
		}
		return
	}
}

// tryCreate makes one attempt to create the tenants of a batch, all or none. A ConditionFailedError with an index into
// the batch means that the name of that tenant is taken. With any other index, the attempt has lost a race with another
// write, and should be retried.
func (r *Registry) tryCreate(ctx context.Context, batch []*creation) error {
	authority, err := r.cfg.Fingerprint(ctx)
	if err != nil {
		return fmt.Errorf("get the certificate authority's fingerprint for a new credential: %w", err)
	}
	root, rootVersion, err := r.rootKey(ctx)
	if err != nil {
		return err
	}
	quotas, err := r.Quotas(ctx)
	if err != nil {
		return err
	}
	alloc := &internalpb.AllocatorRecord{Next: 1}
	allocVersion, err := getRecord(ctx, r.cfg.KV, allocKey, alloc)
	if err != nil {
		return err
	}
	next := alloc.Next + uint64(len(batch))
	if alloc.Next == 0 || max(alloc.Next, next) > uint64(keys.InternalTenant) {
		return fmt.Errorf("cannot allocate a tenant id: %d is outside 1 to %d", next-1, keys.InternalTenant-1)
	}
	var conditions []Condition
	for _, c := range batch {
		conditions = append(conditions, Condition{nameKey(c.name), 0})
	}
	conditions = append(conditions,
		Condition{allocKey, allocVersion},        // no other tenant was created meanwhile
		Condition{RootKeyRecordKey, rootVersion}) // the root key has not been replaced meanwhile
	allocate, err := putRecord(allocKey, &internalpb.AllocatorRecord{Next: next})
	if err != nil {
		return err
	}
	mutations := []Mutation{allocate}
	for i, c := range batch {
		id := proto.TenantID(alloc.Next + uint64(i))
		writes, err := r.prepare(ctx, c, id, root.Id, authority, quotas.ForNewTenants)
		if err != nil {
			return err
		}
		// The tenant id and the credential's key id are unused.
		conditions = append(conditions, Condition{idKey(id), 0}, Condition{writes[0].Key, 0})
		mutations = append(mutations, writes...)
	}
	return r.resolveAmbiguous(ctx, batch[0].record, r.cfg.KV.Commit(ctx, conditions, mutations))
}

// prepare makes the record and the credential of a creation, and returns their writes. The first has a new key.
func (r *Registry) prepare(
	ctx context.Context, c *creation, id proto.TenantID, rootKeyID, authority string, quota *vipkvpb.Quota,
) ([]Mutation, error) {
	wrapped := c.keys
	if wrapped == nil {
		var err error
		if wrapped, err = encryption.NewTenantKeys(ctx, r.cfg.Service, rootKeyID, id, r.cfg.Now()); err != nil {
			return nil, err
		}
	}
	c.record = &internalpb.TenantRecord{
		Id: uint32(id), Name: c.name, Phase: active, CreatedMs: r.cfg.ClusterTime().UnixMilli(), Keys: wrapped, Quota: quota,
	}
	var info CredentialInfo
	c.credential, info = r.issueUnder(authority, "")
	mutations, err1 := r.credentialMutations(c.credential, id, info)
	if c.origin != nil {
		c.record.Phase, c.record.Origin, c.record.Eras, mutations = restoring, c.origin, c.eras, nil
	}
	underID, err2 := putRecord(idKey(id), c.record)
	underName, err3 := putRecord(nameKey(c.name), &internalpb.TenantRecord{Id: uint32(id), Name: c.name})
	return append(mutations, underID, underName), errors.Join(err1, err2, err3)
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

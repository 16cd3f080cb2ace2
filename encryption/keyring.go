package encryption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"sync"
	"time"
	"weak"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// cachedRetryFactor lengthens the pause after a failed load (KeyringConfig.RetryDelay) if cached keys are still
	// usable, because the retry is then less urgent.
	cachedRetryFactor = 10
	// evictionSample is the number of cache entries that are compared to choose one for eviction.
	evictionSample = 16
	// refreshesMax bounds the background loads in flight. With only one, a key service that hangs would delay the
	// refreshes of all tenants until their callers have to wait.
	refreshesMax = 16
	// sweepInterval is the time between two searches for keys that are older than their HardTTL.
	sweepInterval = time.Minute
)

// KeyringConfig configures a Keyring.
type KeyringConfig struct {
	// Load reads a tenant's wrapped keys. If it returns a *rpcerr.TenantStateError, the Keyring passes that on to its
	// callers; every other error means that the keys are unreachable for now. Required.
	Load func(ctx context.Context, tenant proto.TenantID) (*internalpb.TenantKeys, error)
	// Service unwraps the keys that Load returns. Required.
	Service KeyService
	// OnLoad, if set, is called with the result of each load.
	OnLoad func(tenant proto.TenantID, err error)
	// Logger is told once why a key service refuses a tenant's key. Default: no log.
	Logger *slog.Logger
	// System is the domain of tenant 0. Required.
	System *Domain
	// Domain holds the options of all domains. If Codec is not set, the domains share a new Codec.
	Domain Options

	// RefreshAge, SoftTTL and HardTTL are age limits for cached keys. Keys older than RefreshAge are reloaded in the
	// background. Once they are older than SoftTTL, the next caller reloads them and waits for the result, while other
	// callers still use the cached keys. If the reload fails, the waiting caller uses the cached keys too. Keys older
	// than HardTTL are dropped. Defaults: 10 minutes, 1 hour, 24 hours. For the keys of an external service, the limits
	// follow from External.Lifetimes, and all callers wait at SoftTTL, because the service may have denied the keys.
	RefreshAge, SoftTTL, HardTTL time.Duration
	// RetryDelay is the pause between a failed load and the next attempt. During the pause, callers get the error of
	// the failed load. If usable keys are still cached, callers get the keys instead, and the pause is ten times as
	// long. Default: 2 seconds.
	RetryDelay time.Duration
	// LoadTimeout bounds one load, including the unwrapping of the keys. Default: 5 seconds.
	LoadTimeout time.Duration
	// TenantsMax is the maximum number of tenants in the cache. Each takes up to about 3 KiB. Default: 131,072.
	TenantsMax int
	// SubkeyBytes bounds the memory of all tenants' cached subkeys (I9), except that each tenant may have two. Default: 32 MiB.
	SubkeyBytes int64
	// RefreshQueue is how many background refreshes may wait. When the queue is full, the refresh is skipped, and the
	// tenant's next request queues it again. Default: 256.
	RefreshQueue int
}

func (c KeyringConfig) withDefaults() (KeyringConfig, error) {
	if c.Load == nil || c.Service == nil || c.System == nil {
		return c, errors.New("keyring: Load, Service and System are required")
	}
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&c.RefreshAge, 10 * time.Minute}, {&c.SoftTTL, time.Hour}, {&c.HardTTL, 24 * time.Hour},
		{&c.RetryDelay, 2 * time.Second}, {&c.LoadTimeout, 5 * time.Second},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
	if c.RefreshAge > c.SoftTTL || c.SoftTTL > c.HardTTL {
		return c, errors.New("keyring: RefreshAge <= SoftTTL <= HardTTL must hold")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.TenantsMax <= 0 {
		c.TenantsMax = 1 << 17
	}
	if c.RefreshQueue <= 0 {
		c.RefreshQueue = 256
	}
	if c.SubkeyBytes <= 0 {
		c.SubkeyBytes = 32 << 20
	}
	if c.Domain.CachedSubkeys <= 0 {
		c.Domain.CachedSubkeys = 1 << 16
	}
	o, err := c.Domain.withDefaults()
	c.Domain = o
	c.Domain.pool = &subkeyPool{limit: int(c.SubkeyBytes / subkeyBytes)}
	return c, err
}

// Keyring caches the Domains of tenants. Safe for concurrent use.
type Keyring struct {
	cfg    KeyringConfig
	flight singleflight.Group // merges concurrent loads of the same tenant
	// refresh queues tenants for a background load by Run. Its capacity is KeyringConfig.RefreshQueue.
	refresh chan proto.TenantID
	// loads ends with Close, which calls stopLoads. A load outlives its callers, but not the keyring.
	loads     context.Context
	stopLoads context.CancelFunc

	mu struct { // never held across Load or the key service (I6)
		sync.RWMutex
		closed  bool
		entries map[proto.TenantID]*keyringEntry
		tick    uint64 // counts uses, to find the least recently used entry
		// loading has the tick at which each load in flight began. Forget removes it, and fetch then caches no keys.
		loading map[proto.TenantID]uint64
		// evicted has the evicted domains that callers may still hold. A load reuses them, so a tenant has only one
		// domain that seals, and Sync reaches it.
		evicted map[proto.TenantID]weak.Pointer[Domain]
	}
}

// keyringEntry holds one tenant's keys. It is guarded by Keyring.mu.
type keyringEntry struct {
	domain                       *Domain       // nil if no load has succeeded or the keys were dropped
	generation                   uint64        // of the wrapped keys that the domain has adopted last
	external                     bool          // an external service wraps the keys
	refreshAge, softTTL, hardTTL time.Duration // see KeyringConfig
	loadedAt                     time.Time     // when the last successful load began
	err                          error         // the error of the last load; nil if it succeeded
	failedAt                     time.Time     // when the last load failed, if err is set
	refusal                      string        // why the key service has refused the keys, as logged since the last successful load
	queued                       bool          // the tenant is queued in Keyring.refresh, or Run is loading it
	lastUsed                     uint64        // Keyring.mu.tick at the last use that Keyring.fresh has not served
	// retryAt is the time until which callers use the cached domain or error without starting a load. It is set after
	// a failed load, and when one caller begins to reload keys that are older than SoftTTL.
	retryAt time.Time
}

// dropIfExpired zeroes keys that are older than their HardTTL.
func (e *keyringEntry) dropIfExpired(now time.Time) {
	if e.domain != nil && now.Sub(e.loadedAt) >= e.hardTTL {
		e.domain.Close()
		e.domain = nil
	}
}

// unchecked reports whether an external service has not been asked about the keys for their SoftTTL. While the service
// fails and calls keep coming, the refreshes count as asking, so that no caller waits for a service that is down.
func (e *keyringEntry) unchecked(now time.Time) bool {
	if e.err != nil {
		return !e.queued && now.Sub(e.failedAt) >= e.softTTL
	}
	return now.Sub(e.loadedAt) >= e.softTTL
}

// NewKeyring returns an empty keyring.
func NewKeyring(cfg KeyringConfig) (*Keyring, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	k := &Keyring{cfg: cfg, refresh: make(chan proto.TenantID, cfg.RefreshQueue)}
	k.loads, k.stopLoads = context.WithCancel(context.Background())
	k.mu.entries = make(map[proto.TenantID]*keyringEntry)
	k.mu.loading = make(map[proto.TenantID]uint64)
	k.mu.evicted = make(map[proto.TenantID]weak.Pointer[Domain])
	return k, nil
}

// Run refreshes cached keys in the background, and drops the expired keys of idle tenants, until ctx ends. Without Run,
// keys are reloaded only when they reach KeyringConfig.SoftTTL, and a caller has to wait for the load.
func (k *Keyring) Run(ctx context.Context) error {
	var g errgroup.Group
	for range refreshesMax {
		g.Go(func() error {
			for {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case tenant := <-k.refresh:
					// The result is stored in the cache, where the tenant's next call finds it.
					_, _ = k.load(ctx, tenant)
				}
			}
		})
	}
	for (wait.Real{}).Sleep(ctx, sweepInterval) == nil {
		k.sweep()
	}
	return g.Wait()
}

func (k *Keyring) sweep() {
	now := k.cfg.Domain.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range k.mu.entries {
		e.dropIfExpired(now)
	}
}

// Domain returns the tenant's domain. If the keys are not cached or are too old, Domain loads them, which takes at most
// KeyringConfig.LoadTimeout. Errors are *rpcerr.KeyUnavailableError, *rpcerr.TenantStateError, or the context's error.
func (k *Keyring) Domain(ctx context.Context, tenant proto.TenantID) (*Domain, error) {
	if tenant == proto.SystemTenant {
		return k.cfg.System, nil
	}
	d, mustLoad, err := k.cached(tenant)
	if !mustLoad {
		return d, err
	}
	loaded, err := k.load(ctx, tenant)
	if err != nil && d != nil && !isRevoked(err) && ctx.Err() == nil {
		return d, nil
	}
	return loaded, err
}

// Holds reports whether the tenant's keys are cached. It neither loads them nor counts as a use.
func (k *Keyring) Holds(tenant proto.TenantID) bool { return k.Held(tenant) != nil }

// Held is like Holds, and returns the keys or nil. Their owner may have revoked them since, so do not open values with them.
func (k *Keyring) Held(tenant proto.TenantID) *Domain {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.mu.entries[tenant]; e != nil {
		return e.domain
	}
	return nil
}

// Sync returns nil once this process seals and opens a tenant's values with keys of at least the given generation, also
// in commands that are in flight, or has no keys of the tenant because they are refused to it.
func (k *Keyring) Sync(ctx context.Context, tenant proto.TenantID, generation uint64) error {
	for range 2 { // the first may join a load that has read an older record
		_, err := k.load(ctx, tenant)
		if _, inactive := errors.AsType[*rpcerr.TenantStateError](err); err != nil && !inactive {
			return err
		}
		k.mu.Lock()
		e := k.mu.entries[tenant]
		current := e != nil && (e.domain == nil && err != nil || e.domain != nil && e.generation >= generation)
		k.mu.Unlock()
		if current {
			return nil
		}
	}
	return fmt.Errorf("the keys of tenant %d have not reached generation %d", tenant, generation)
}

// Forget zeroes the tenant's cached keys and removes them from the cache. The next call of Domain tries to load them
// again. A load that began before Forget caches no keys, but its error is still cached if it fails.
func (k *Keyring) Forget(tenant proto.TenantID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.mu.loading, tenant)
	if d := k.mu.evicted[tenant].Value(); d != nil {
		d.Close()
	}
	k.flight.Forget(flightKey(tenant)) // later callers must not join a load in flight
	if e := k.mu.entries[tenant]; e != nil && e.domain != nil {
		e.domain.Close()
	}
	delete(k.mu.entries, tenant)
}

// Close zeroes the keys of all tenants, and cancels the loads in flight. From then on, Domain fails for every tenant
// except tenant 0, whose domain stays open.
func (k *Keyring) Close() {
	defer k.stopLoads()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.closed = true
	for tenant, e := range k.mu.entries {
		if e.domain != nil {
			e.domain.Close()
		}
		delete(k.mu.entries, tenant)
	}
}

// cached returns the tenant's cached domain, or the error of its last load. If mustLoad is true, the caller must load
// the keys. d is then either nil or an old domain that the caller may use if the load fails.
func (k *Keyring) cached(tenant proto.TenantID) (d *Domain, mustLoad bool, err error) {
	now := k.cfg.Domain.Now()
	if d := k.fresh(tenant, now); d != nil {
		return d, false, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.closed {
		return nil, false, closedError()
	}
	e := k.mu.entries[tenant]
	if e == nil {
		return nil, true, nil
	}
	k.mu.tick++
	e.lastUsed = k.mu.tick
	e.dropIfExpired(now)
	switch backingOff := now.Before(e.retryAt); {
	case e.domain == nil:
		// Load the keys, except during the pause after a failed load. If e.retryAt is in the future but e.err is nil,
		// no load has failed: another caller has started one (see the third case), and this caller joins it.
		return nil, !backingOff || e.err == nil, e.err
	case e.external && e.unchecked(now):
		return e.domain, true, nil // all callers wait for one load
	case !e.external && now.Sub(e.loadedAt) >= e.softTTL && !backingOff:
		e.retryAt = now.Add(k.cfg.LoadTimeout) // this caller waits; the others use the old keys
		return e.domain, true, nil
	case now.Sub(e.loadedAt) >= e.refreshAge && !backingOff && !e.queued:
		select {
		case k.refresh <- tenant:
			e.queued = true
		default:
		}
	}
	return e.domain, false, nil
}

// fresh is the usual case of cached, which changes nothing: the keys need no refresh, and were so recently used that they are far
// from eviction. Otherwise it returns nil.
func (k *Keyring) fresh(tenant proto.TenantID, now time.Time) *Domain {
	k.mu.RLock()
	defer k.mu.RUnlock()
	e := k.mu.entries[tenant]
	if k.mu.closed || e == nil || e.err != nil || now.Sub(e.loadedAt) >= min(e.refreshAge, e.softTTL, e.hardTTL) ||
		k.mu.tick-e.lastUsed > uint64(k.cfg.TenantsMax/4) {
		return nil
	}
	return e.domain
}

// load reads and unwraps the keys once for all waiting callers. If ctx ends, load returns, but the work continues for
// the other callers.
func (k *Keyring) load(ctx context.Context, tenant proto.TenantID) (*Domain, error) {
	answer := k.flight.DoChan(flightKey(tenant), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), k.cfg.LoadTimeout)
		defer cancel()
		defer context.AfterFunc(k.loads, cancel)()
		d, err := k.fetch(ctx, tenant)
		if k.loads.Err() != nil {
			return nil, closedError()
		}
		if k.cfg.OnLoad != nil {
			k.cfg.OnLoad(tenant, err)
		}
		return d, err
	})
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case r := <-answer:
		if r.Err != nil {
			return nil, r.Err
		}
		return r.Val.(*Domain), nil
	}
}

func flightKey(tenant proto.TenantID) string { return strconv.FormatUint(uint64(tenant), 10) }

// fetch performs one load: it reads and unwraps the tenant's keys, and caches the domain or the error.
func (k *Keyring) fetch(ctx context.Context, tenant proto.TenantID) (*Domain, error) {
	began := k.cfg.Domain.Now()
	k.mu.Lock()
	k.mu.tick++
	tick := k.mu.tick
	k.mu.loading[tenant] = tick
	k.mu.Unlock()
	defer func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.mu.loading[tenant] == tick {
			delete(k.mu.loading, tenant)
		}
	}()
	keys, err := k.cfg.Load(ctx, tenant)
	if err != nil {
		return nil, k.recordFailure(tenant, loadError(err))
	}
	d, err := Unlock(ctx, k.cfg.Service, keys, k.cfg.Domain)
	if err != nil {
		failure := k.recordFailure(tenant, serviceError(err))
		if isRevoked(failure) && k.isNewRefusal(tenant, err.Error()) {
			k.cfg.Logger.Warn("the key service refuses a tenant's key", "tenant", tenant, "error", err)
		}
		return nil, failure
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.closed {
		d.Close()
		return nil, closedError()
	}
	if k.mu.loading[tenant] != tick {
		if e := k.mu.entries[tenant]; e != nil {
			e.queued = false
		}
		return d, nil // not cached: the keys may have been read before Forget was called
	}
	e := k.entryLocked(tenant)
	held := e.domain
	if held == nil {
		held = k.mu.evicted[tenant].Value()
	}
	if held != nil && held.id == d.id && held.adopt(d) {
		d.Close()
		d = held
	}
	*e = keyringEntry{domain: d, generation: keys.Generation, loadedAt: began, lastUsed: e.lastUsed,
		refreshAge: k.cfg.RefreshAge, softTTL: k.cfg.SoftTTL, hardTTL: k.cfg.HardTTL}
	if checkEvery, grace := lifetimesOf(k.cfg.Service, keys); checkEvery != 0 {
		e.external, e.refreshAge, e.softTTL, e.hardTTL = true, checkEvery, 2*checkEvery, grace
	}
	return d, nil
}

// recordFailure records the error of a load and returns it.
func (k *Keyring) recordFailure(tenant proto.TenantID, err error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.closed {
		return closedError()
	}
	e := k.entryLocked(tenant)
	if d := k.mu.evicted[tenant].Value(); d != nil && isRevoked(err) {
		d.Close()
	}
	if e.domain != nil && isRevoked(err) { // I7
		e.domain.Close()
		e.domain = nil
	}
	pause := k.cfg.RetryDelay
	if e.domain != nil {
		if pause *= cachedRetryFactor; e.external {
			pause = min(pause, e.refreshAge)
		}
	}
	e.err, e.failedAt, e.queued = err, k.cfg.Domain.Now(), false
	e.retryAt = e.failedAt.Add(pause)
	return err
}

// isNewRefusal records why the key service refuses a tenant's keys, and reports whether that reason is new.
func (k *Keyring) isNewRefusal(tenant proto.TenantID, reason string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.mu.entries[tenant]
	if e == nil || e.refusal == reason {
		return false
	}
	e.refusal = reason
	return true
}

// entryLocked returns the tenant's entry. If there is none, it makes one and evicts another when the cache is full.
func (k *Keyring) entryLocked(tenant proto.TenantID) *keyringEntry {
	if e := k.mu.entries[tenant]; e != nil {
		return e
	}
	if len(k.mu.entries) >= k.cfg.TenantsMax {
		k.evictLocked()
	}
	k.mu.tick++
	e := &keyringEntry{lastUsed: k.mu.tick}
	k.mu.entries[tenant] = e
	return e
}

// evictLocked evicts the least recently used of a sample of entries. Its domain is not closed: callers may be using it.
func (k *Keyring) evictLocked() {
	var oldest proto.TenantID // 0: none yet; tenant 0 is never in the cache
	compared := 0
	for t, e := range k.mu.entries {
		if oldest == 0 || e.lastUsed < k.mu.entries[oldest].lastUsed {
			oldest = t
		}
		if compared++; compared == evictionSample {
			break
		}
	}
	if d := k.mu.entries[oldest].domain; d != nil && k.mu.evicted[oldest].Value() != d {
		k.mu.evicted[oldest] = weak.Make(d)
		runtime.AddCleanup(d, k.collected, oldest)
	}
	delete(k.mu.entries, oldest)
}

// collected is called when no caller holds an evicted domain any more.
func (k *Keyring) collected(tenant proto.TenantID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.evicted[tenant].Value() == nil {
		delete(k.mu.evicted, tenant)
	}
}

// isRevoked reports whether err means that the tenant's cached keys must no longer be used.
func isRevoked(err error) bool {
	var unavailable *rpcerr.KeyUnavailableError
	var state *rpcerr.TenantStateError
	return errors.As(err, &unavailable) && unavailable.Revoked || errors.As(err, &state)
}

// loadError converts an error of KeyringConfig.Load into the error for callers. Load reads the range that stores the
// tenants' records, so err may be a NotLeaderError or ThrottledError of that range. A client would wrongly apply such
// an error to the range of its own request. To prevent this, loadError puts a KeyUnavailableError first in the error
// chain.
func loadError(err error) error {
	var state *rpcerr.TenantStateError
	if errors.As(err, &state) {
		return fmt.Errorf("load keys: %w", err)
	}
	return fmt.Errorf("%w: %w", keyUnavailable("the tenant's record cannot be read now", false), err)
}

// serviceError converts an error of Unlock into a *rpcerr.KeyUnavailableError.
func serviceError(err error) error {
	switch {
	case errors.Is(err, ErrDenied):
		return fmt.Errorf("%w: %w", keyUnavailable("the key service denies its use", true), err)
	case errors.Is(err, errWrongKey):
		return fmt.Errorf("%w: %w", keyUnavailable("it cannot be unwrapped: the key service's key does not fit", true), err)
	case errors.Is(err, ErrBadBlob):
		return fmt.Errorf("%w: %w", keyUnavailable("it cannot be unwrapped", false), err)
	default:
		return fmt.Errorf("%w: %w", keyUnavailable("the key service cannot be reached", false), err)
	}
}

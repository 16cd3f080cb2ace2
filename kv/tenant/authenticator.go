package tenant

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	// evictionSample is the number of cache entries that are compared to choose one for eviction.
	evictionSample = 16
	// throttleWait is how long a client is asked to wait before a retry if the system range does not answer a lookup.
	throttleWait = 200 * time.Millisecond
)

// DefaultGrace is the default of AuthConfig.Grace.
const DefaultGrace = 30 * time.Second

// DefaultNegativeTTL is the default of AuthConfig.NegativeTTL.
const DefaultNegativeTTL = time.Second

// AuthConfig configures an Authenticator. KV and Pepper are required.
type AuthConfig struct {
	KV     SystemKV
	Pepper []byte           // encryption.Keyfile.Pepper
	Now    func() time.Time // default: time.Now
	// ClusterTime returns the cluster's calendar, by which credentials and tokens expire. Default: Now.
	ClusterTime func() time.Time
	// LearnPairs, if set, is called in each lookup for a tenant that is or was paired. So a node that accepts a credential
	// knows the tenant's role at least as well as its phase.
	LearnPairs func(context.Context) error
	// Branched, if set, is closed when Registry.BranchAll has finished. Lookups for tenants wait for that.
	Branched <-chan struct{}

	// Poll is how often Run reads the revision (the version of the key auth/revision), to see whether access was taken
	// away. Default: 1 second. PollTimeout bounds one such read. Default: 2 seconds. With these defaults, a node sees a
	// revocation within 4 seconds, even if one read times out.
	Poll, PollTimeout time.Duration
	// NegativeTTL is how long a refusal is cached (an unknown key id, or a tenant that is not active). It is also the
	// backoff after a failed or slow lookup: for this long, callers use the key id's stale cached result and start no
	// new lookup. Default: DefaultNegativeTTL.
	NegativeTTL time.Duration
	// Grace is how long cached results are used while the system range is unreachable. It counts from the last
	// successful poll, and must be at least Poll + PollTimeout. Default: DefaultGrace.
	Grace time.Duration
	// LookupTimeout bounds one lookup, which reads the records of a key id from the system range. Default: 3 seconds.
	// GraceWait is how long a caller waits for a lookup if it has a stale cached result, that is, one from before the
	// latest change of the revision. After GraceWait, the caller uses the stale result. A stale result is dropped
	// 2*Poll + PollTimeout after the last poll that returned its revision. Default: 300 milliseconds.
	LookupTimeout, GraceWait time.Duration
	// EntriesMax is how many credentials and token keys are cached, about 300 bytes each besides their roles. As many
	// tokens are cached. Default: 131,072.
	EntriesMax int
}

func (c AuthConfig) withDefaults() (AuthConfig, error) {
	if c.KV == nil || len(c.Pepper) != encryption.KeyLength {
		return c, fmt.Errorf("authenticator: KV and a Pepper of %d bytes are required",
			encryption.KeyLength)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.ClusterTime == nil {
		c.ClusterTime = c.Now
	}
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&c.Poll, time.Second}, {&c.PollTimeout, 2 * time.Second},
		{&c.NegativeTTL, DefaultNegativeTTL}, {&c.Grace, DefaultGrace},
		{&c.LookupTimeout, 3 * time.Second}, {&c.GraceWait, 300 * time.Millisecond},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
	if c.Grace < c.Poll+c.PollTimeout {
		return c, errors.New("authenticator: Grace must not be shorter than Poll + PollTimeout")
	}
	if c.EntriesMax <= 0 {
		c.EntriesMax = 1 << 17
	}
	return c, nil
}

// Authenticator maps a credential to its principal, that is, its tenant and role. Safe for concurrent use.
type Authenticator struct {
	cfg     AuthConfig
	lookups singleflight.Group // lookups in progress, by key id
	tokens  tokenCache

	mu struct { // never held during a call to SystemKV (I5)
		sync.RWMutex
		entries  map[string]*entry // by key id; for a token key, by the key of its record
		useCount uint64            // counts uses, to find the least recently used entry
		invalidations
	}
}

// entry is the cached result for a key id. It is guarded by Authenticator.mu.
type entry struct {
	lookupResult
	revision uint64    // the newest revision at which the result is known to be valid
	retryAt  time.Time // set by a failed lookup; no new lookup starts before this time
	lastUse  uint64    // Authenticator.mu.useCount at the last use that findCurrent has not served
}

// lookupResult is the result of a lookup.
type lookupResult struct {
	secretHMAC   []byte          // HMAC of the secret; nil if the credential does not exist
	verifiedHash [32]byte        // SHA-256 of the last credential text whose secret was correct
	tokenKey     *tokenKey       // set instead of secretHMAC for a token key that exists
	principal    authz.Principal // for a token key: without the role, which each token names
	expiresMs    int64           // 0: never
	used         *atomic.Bool    // see TakeUsed; nil unless the credential expires
	refusal      error           // set if the tenant is not active or the credential held; returned only if the secret matches
	startedAt    time.Time       // when the lookup began
}

// NewAuthenticator returns an Authenticator with an empty cache.
func NewAuthenticator(cfg AuthConfig) (*Authenticator, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	a := &Authenticator{cfg: cfg}
	a.mu.entries = make(map[string]*entry)
	return a, nil
}

// Run polls the revision until ctx ends, so that revocations invalidate the cache. If Run is not running, the revision
// is read only during lookups.
func (a *Authenticator) Run(ctx context.Context) error {
	t := time.NewTicker(a.cfg.Poll)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		if a.hasEntries() {
			// Errors can be ignored: findCached stops trusting the cache once the last successful poll is older than
			// Grace.
			_ = a.poll(ctx)
		}
	}
}

func (a *Authenticator) hasEntries() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.mu.entries) > 0
}

// Refresh reads the revision now, without waiting for Run.
func (a *Authenticator) Refresh(ctx context.Context) error { return a.poll(ctx) }

// poll reads the revision, and updates a.mu.invalidations.
func (a *Authenticator) poll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.PollTimeout)
	defer cancel()
	began := a.cfg.Now()
	value, version, _, err := a.cfg.KV.Get(ctx, revisionKey)
	if err != nil {
		return fmt.Errorf("read %s: %w", revisionKey, err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.observe(value, version, began)
	return nil
}

// AuthenticateCached is like Authenticate, but never does a lookup. If ok is true, p and err are the final answer: the
// result is cached, the credential is malformed, or its key id was not issued by this cluster. If ok is false, the
// caller must call Authenticate.
func (a *Authenticator) AuthenticateCached(text string) (p authz.Principal, err error, ok bool) {
	if credential.IsToken(text) {
		return a.cachedToken(text)
	}
	// Fast path: if exactly this text was verified before, skip the parsing and the HMACs.
	var buffer [128]byte // holds any valid credential, so that the copy needs no allocation
	sum := sha256.Sum256(append(buffer[:0], text...))
	// The key id is the second field of the text, between the first two underscores.
	_, rest, _ := strings.Cut(text, "_")
	keyID, _, _ := strings.Cut(rest, "_")
	cached, skipLookup := a.findCached(keyID, new(lookupResult))
	if skipLookup && cached.verifiedHash == sum {
		p, err = a.principalOf(cached)
		return p, err, true
	}
	c, err := ParseCredential(text)
	if err != nil {
		return authz.Principal{}, err, true
	}
	if !isIssuedKeyID(a.cfg.Pepper, c.KeyID()) {
		return authz.Principal{}, unknownCredential(), true
	}
	if !skipLookup {
		return authz.Principal{}, nil, false
	}
	p, err = a.verifyAndRemember(cached, c)
	return p, err, true
}

// Authenticate returns the principal of a credential or token. Errors: *UnauthenticatedError,
// *rpcerr.TenantStateError, *rpcerr.ThrottledError when credentials cannot be checked now, or ctx.Err().
func (a *Authenticator) Authenticate(ctx context.Context, text string) (authz.Principal, error) {
	if p, err, ok := a.AuthenticateCached(text); ok {
		return p, err
	}
	if credential.IsToken(text) {
		return a.authenticateToken(ctx, text)
	}
	c, err := ParseCredential(text)
	if err != nil {
		return authz.Principal{}, err
	}
	found, err := a.findOrLookUp(ctx, c.KeyID())
	if err != nil {
		return authz.Principal{}, err
	}
	return a.verifyAndRemember(found, c)
}

// findOrLookUp returns the result for a key of the cache. If a lookup is needed and fails, the result may be stale.
func (a *Authenticator) findOrLookUp(ctx context.Context, id string) (*lookupResult, error) {
	fallback, skipLookup := a.findCached(id, new(lookupResult))
	if skipLookup {
		return fallback, nil
	}
	found, err := a.lookup(ctx, id, fallback)
	switch {
	case err == nil:
		return found, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case fallback != nil:
		return fallback, nil
	}
	// The cause is formatted with %v and not wrapped, because it is an error of the system range. If it were wrapped, a
	// client could mistake it for an error of the range that the client's request addresses.
	throttled := rpcerr.Throttled("credentials cannot be checked now", throttleWait)
	return nil, fmt.Errorf("%w: %v", throttled, err)
}

// verifyAndRemember compares the HMAC of c's secret with the stored HMAC. If they match, it enables the fast path
// of AuthenticateCached for c. A key id that does not exist gives the same error as a wrong secret (I3).
func (a *Authenticator) verifyAndRemember(
	result *lookupResult, c Credential,
) (authz.Principal, error) {
	if result.secretHMAC == nil || !hmac.Equal(result.secretHMAC, c.secretHMAC(a.cfg.Pepper)) {
		return authz.Principal{}, unknownCredential()
	}
	a.mu.Lock()
	// A concurrent lookup may have replaced the entry. startedAt identifies the lookup, so it detects that case.
	if e := a.mu.entries[c.KeyID()]; e != nil && e.startedAt.Equal(result.startedAt) {
		e.verifiedHash = sha256.Sum256([]byte(c.Reveal()))
	}
	a.mu.Unlock()
	return a.principalOf(result)
}

// principalOf returns the answer for a caller who has given the right secret.
func (a *Authenticator) principalOf(result *lookupResult) (authz.Principal, error) {
	result.noteUse()
	if result.expiresMs != 0 && a.cfg.ClusterTime().UnixMilli() >= result.expiresMs {
		return result.refuse(expiredCredential(result.expiresMs))
	}
	if result.refusal != nil {
		return result.refuse(result.refusal)
	}
	return result.principal, nil
}

// refuse returns the answer for a caller who is refused although its secret or signature is right.
func (r *lookupResult) refuse(err error) (authz.Principal, error) {
	return authz.Principal{}, &authz.RefusedError{Holder: r.principal, Err: err}
}

// findCached returns a copy of the cached result for a key id, or nil if no usable result is cached. If skipLookup is
// true, the caller uses the result at once. Otherwise the caller must look up the key id, and may fall back to the
// result only if that lookup fails or takes longer than GraceWait. The copy lies in *into, which can be on the caller's stack.
func (a *Authenticator) findCached(keyID string, into *lookupResult) (cached *lookupResult, skipLookup bool) {
	now := a.cfg.Now()
	if a.findCurrent(keyID, now, into) {
		return into, true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.mu.entries[keyID]
	if e == nil {
		return nil, false
	}
	a.mu.useCount++
	e.lastUse = a.mu.useCount
	*into = e.lookupResult
	staleMax := 2*a.cfg.Poll + a.cfg.PollTimeout
	if e.isRefusal() {
		if now.Sub(e.startedAt) < a.cfg.NegativeTTL {
			return into, true
		}
		return nil, false
	}
	if e.revision != a.mu.latest.version {
		switch last := a.mu.last(e.principal.Tenant()); {
		case e.revision >= last.version: // only other tenants have changed
			e.revision = a.mu.latest.version
		case e.revision >= last.validFrom && now.Sub(last.confirmedAt) < staleMax:
			// The tenant has changed, so this credential may have been revoked. It needs a new lookup, unless one has
			// just failed. Grace does not apply, because this node has reached the system range since (I4).
			return into, now.Before(e.retryAt)
		default:
			return nil, false
		}
	}
	if now.Sub(a.mu.latest.confirmedAt) < a.cfg.Grace {
		return into, true
	}
	return nil, false
}

// findCurrent is the usual case of findCached, which changes nothing: the entry is valid at the latest revision, and so recently
// used that it is far from eviction. Otherwise it returns false.
func (a *Authenticator) findCurrent(keyID string, now time.Time, into *lookupResult) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	e := a.mu.entries[keyID]
	if e == nil || e.isRefusal() || e.revision != a.mu.latest.version || now.Sub(a.mu.latest.confirmedAt) >= a.cfg.Grace ||
		a.mu.useCount-e.lastUse > uint64(a.cfg.EntriesMax/4) {
		return false
	}
	*into = e.lookupResult
	return true
}

// isRefusal reports whether the credential is refused even with the right secret, because it does not exist or its
// tenant is not active.
func (r *lookupResult) isRefusal() bool {
	return r.refusal != nil || r.secretHMAC == nil && r.tokenKey == nil
}

// lookup reads the records of a key id. Concurrent callers share one read, which continues if a caller stops waiting.
// fallback is the caller's stale cached result, or nil. If fallback is not nil, lookup waits for at most GraceWait.
// lookup returns an error if the read fails, a record is invalid, ctx ends, or GraceWait passes.
func (a *Authenticator) lookup(
	ctx context.Context, keyID string, fallback *lookupResult,
) (*lookupResult, error) {
	result := a.lookups.DoChan(keyID, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.cfg.LookupTimeout)
		defer cancel()
		found, err := a.refresh(ctx, keyID)
		if err != nil {
			a.recordFailure(keyID)
			return nil, err
		}
		return found, nil
	})
	waitCtx := ctx
	if fallback != nil {
		limited, cancel := context.WithTimeout(ctx, a.cfg.GraceWait)
		defer cancel()
		waitCtx = limited
	}
	select {
	case <-waitCtx.Done():
		if ctx.Err() == nil { // GraceWait has passed, and the caller has not given up
			a.recordFailure(keyID) // lets other callers use the cached result without waiting
		}
		return nil, waitCtx.Err()
	case r := <-result:
		if r.Err != nil {
			return nil, r.Err
		}
		return r.Val.(*lookupResult), nil
	}
}

// refresh reads the records of a key id and caches the result. The result is tagged with the revision that was known
// before the read. If the read misses a concurrent revocation, that revocation has a later revision, so the next poll
// invalidates the cached result.
func (a *Authenticator) refresh(ctx context.Context, keyID string) (*lookupResult, error) {
	a.mu.Lock()
	current := a.mu.latest
	a.mu.Unlock()
	// If Run has not confirmed the revision recently, for example because the cache was empty, read it now.
	if a.cfg.Now().Sub(current.confirmedAt) >= a.cfg.Poll+a.cfg.PollTimeout {
		if err := a.poll(ctx); err != nil {
			return nil, err
		}
		a.mu.Lock()
		current = a.mu.latest
		a.mu.Unlock()
	}
	found, err := a.readRecords(ctx, keyID)
	if err == nil {
		a.cacheResult(keyID, found, current.version)
	}
	return found, err
}

func (a *Authenticator) cacheResult(keyID string, found *lookupResult, revision uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.entries[keyID] == nil && len(a.mu.entries) >= a.cfg.EntriesMax {
		a.evictLocked()
	}
	if found.expiresMs != 0 {
		found.used = new(atomic.Bool)
	}
	a.mu.useCount++
	a.mu.entries[keyID] = &entry{lookupResult: *found, revision: revision, lastUse: a.mu.useCount}
}

// recordFailure records that a lookup failed. For NegativeTTL, callers then use the cached result without a new lookup.
func (a *Authenticator) recordFailure(keyID string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.mu.entries[keyID]; e != nil {
		e.retryAt = a.cfg.Now().Add(a.cfg.NegativeTTL)
	}
}

// evictLocked evicts one entry. It samples up to evictionSample entries, and chooses among them with evictedBefore.
func (a *Authenticator) evictLocked() {
	var victimID string
	var victim *entry
	sample := 0
	for keyID, e := range a.mu.entries {
		if victim == nil || e.evictedBefore(victim) {
			victimID, victim = keyID, e
		}
		if sample++; sample == evictionSample {
			break
		}
	}
	delete(a.mu.entries, victimID)
}

// evictedBefore reports whether e should be evicted before other. Refusals go first, then the least recently used
// entries.
func (e *entry) evictedBefore(other *entry) bool {
	if refused := e.isRefusal(); refused != other.isRefusal() {
		return refused
	}
	return e.lastUse < other.lastUse
}

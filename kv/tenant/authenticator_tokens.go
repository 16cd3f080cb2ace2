package tenant

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/token"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// tokenKey is a cached token key. It has all roles of its tenant, so that a new token never needs a read of the system
// range, whichever role it names. It is immutable.
type tokenKey struct {
	public *token.PublicKey
	roles  map[string]*authz.Policy
}

// verifiedToken is a token whose signature was correct. That stays true, because an id never gets another key.
type verifiedToken struct {
	entryID string // the key of its token key in Authenticator.mu.entries
	claims  token.Claims
}

// tokenCache saves the check of a token's signature on all calls but the first.
type tokenCache struct {
	mu     sync.RWMutex
	tokens map[[sha256.Size]byte]verifiedToken // by the hash of the token's text
}

func (c *tokenCache) find(text string) (verifiedToken, bool) {
	sum := sha256.Sum256([]byte(text))
	c.mu.RLock()
	defer c.mu.RUnlock()
	t, ok := c.tokens[sum]
	return t, ok
}

// add stores a token. It evicts the expired tokens in a sample, and one more if the cache would exceed the limit.
func (c *tokenCache) add(text string, t verifiedToken, now time.Time, limit int) {
	sum := sha256.Sum256([]byte(text))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tokens == nil {
		c.tokens = make(map[[sha256.Size]byte]verifiedToken)
	}
	sample := 0
	for key, old := range c.tokens {
		sample++
		if !now.Before(old.claims.Expires) || sample >= min(evictionSample, limit) && len(c.tokens) >= limit {
			delete(c.tokens, key)
		}
		if sample == evictionSample {
			break
		}
	}
	c.tokens[sum] = t
}

// cachedToken is AuthenticateCached for a token. It never checks a signature, so that admission counts that work like a
// lookup.
func (a *Authenticator) cachedToken(text string) (p authz.Principal, err error, ok bool) {
	t, ok := a.tokens.find(text)
	if !ok {
		return authz.Principal{}, nil, false
	}
	cached, skipLookup := a.findCached(t.entryID, new(lookupResult))
	if !skipLookup {
		return authz.Principal{}, nil, false
	}
	p, err = a.tokenPrincipal(cached, t.claims)
	return p, err, true
}

// authenticateToken is Authenticate for a token.
func (a *Authenticator) authenticateToken(ctx context.Context, text string) (authz.Principal, error) {
	unverified, err := token.Parse(text)
	if err != nil {
		return authz.Principal{}, &UnauthenticatedError{Reason: err.Error()}
	}
	if id := unverified.KeyID(); len(id) != credential.KeyIDLength || !isIssuedKeyID(a.cfg.Pepper, id) {
		return authz.Principal{}, unknownToken()
	}
	entryID := tokenKeyRecordKey(unverified.KeyID())
	found, err := a.findOrLookUp(ctx, entryID)
	if err != nil {
		return authz.Principal{}, err
	}
	if found.tokenKey == nil {
		return authz.Principal{}, unknownToken()
	}
	claims, err := unverified.Verify(found.tokenKey.public)
	if errors.Is(err, token.ErrSignature) {
		return authz.Principal{}, unknownToken() // I3
	}
	if err != nil {
		return found.refuse(&UnauthenticatedError{Reason: err.Error()})
	}
	a.tokens.add(text, verifiedToken{entryID, claims}, a.cfg.ClusterTime(), a.cfg.EntriesMax)
	return a.tokenPrincipal(found, claims)
}

// tokenPrincipal returns the principal of a token whose signature is correct. found is the result for its key.
func (a *Authenticator) tokenPrincipal(found *lookupResult, claims token.Claims) (authz.Principal, error) {
	if found.tokenKey == nil {
		return authz.Principal{}, unknownToken()
	}
	policy := found.tokenKey.roles[claims.Role]
	if policy == nil {
		policy = authz.MissingRole(claims.Role)
	}
	p := found.principal.Restrict(policy).WithSubject(claims.Subject)
	if claims.SubjectOnly {
		p = p.OnlyFor(claims.Subject)
	}
	refusal := found.refusal
	if err := claims.Check(a.cfg.ClusterTime()); err != nil {
		refusal = &UnauthenticatedError{Reason: err.Error()}
	}
	if refusal != nil { // the audit log tells the token's user from others
		return authz.Principal{}, &authz.RefusedError{Holder: p, Err: refusal}
	}
	return p, nil
}

// readTokenKey fills in found from the token key with this record key, and from its tenant's roles. If the token key
// does not exist, it changes nothing.
func (a *Authenticator) readTokenKey(ctx context.Context, key string, found *lookupResult) error {
	record := new(internalpb.TokenKeyRecord)
	version, err := getRecord(ctx, a.cfg.KV, key, record)
	if err != nil || version == 0 {
		return err
	}
	id := proto.TenantID(record.Tenant)
	if found.principal, err = authz.NewPrincipal(id, authz.RoleTenant); err != nil {
		return err
	}
	public, err := token.ParsePublicKey(record.GetKey().GetPublicKey())
	if err != nil {
		return fmt.Errorf("read %s: %w", key, err)
	}
	roles, err := rolesOf(ctx, a.cfg.KV, id)
	if err != nil {
		return err
	}
	found.tokenKey = &tokenKey{public: public, roles: make(map[string]*authz.Policy, len(roles))}
	for _, role := range roles {
		if found.tokenKey.roles[role.Name], err = authz.Compile(role); err != nil {
			return fmt.Errorf("role %s of tenant %d: %w", role.Name, id, err)
		}
	}
	return nil
}

package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const labelLengthMax = 100 // characters

// CredentialInfo describes a credential without its secret.
type CredentialInfo struct {
	KeyID     string
	Label     string
	CreatedMs int64
	Authority string // see Credential.Authority
	Role      string // see Limits.Role; empty for all rights
	ExpiresMs int64  // by the cluster's calendar; 0: never
}

// OwnerOf returns the id of the tenant whose credentials a request manages: the named tenant, or tenant 0 if admin is
// true. Errors: *rpcerr.InvalidArgumentError unless exactly one of tenant and admin is set, *NotFoundError,
// *DeletingError.
func (r *Registry) OwnerOf(
	ctx context.Context, tenant string, admin bool,
) (proto.TenantID, error) {
	if admin == (tenant != "") {
		return 0, rpcerr.Invalid("tenant", "either name a tenant or set admin, but not both")
	}
	if admin {
		return proto.SystemTenant, nil
	}
	record, err := r.Get(ctx, tenant)
	if err != nil {
		return 0, err
	}
	if record.Phase == deleting {
		return 0, &DeletingError{Name: tenant}
	}
	return proto.TenantID(record.Id), nil
}

func roleOf(owner proto.TenantID) authz.Role {
	if owner == proto.SystemTenant {
		return authz.RoleAdmin
	}
	return authz.RoleTenant
}

// credentialMutations returns the writes for a new credential. The first one is its ApiKeyRecord.
func (r *Registry) credentialMutations(
	c Credential, owner proto.TenantID, info CredentialInfo,
) ([]Mutation, error) {
	e, err := credentialEntry(&internalpb.HashedCredential{KeyId: c.KeyID(), Hmac: c.secretHMAC(r.cfg.Pepper), Record: info.record()}, owner, false)
	return []Mutation{e.checked, e.listed}, err
}

// credentialEntry returns the records of a credential. For held, see AdoptOperators.
func credentialEntry(c *internalpb.HashedCredential, owner proto.TenantID, held bool) (accessEntry, error) {
	record := &internalpb.ApiKeyRecord{KeyId: c.KeyId, Hmac: c.Hmac, Tenant: uint32(owner), Role: roleOf(owner).String(), Held: held}
	applyLimits(record, c.Record)
	checked, err1 := putRecord(apiKeyRecordKey(c.KeyId), record)
	listed, err2 := putRecord(credentialKey(owner, c.KeyId), c.Record)
	return accessEntry{checked, listed}, cmp.Or(err1, err2)
}

func (info CredentialInfo) record() *internalpb.CredentialRecord {
	return &internalpb.CredentialRecord{Label: info.Label, CreatedMs: info.CreatedMs, Authority: info.Authority,
		Role: info.Role, ExpiresMs: info.ExpiresMs}
}

func infoOf(keyID string, record *internalpb.CredentialRecord) CredentialInfo {
	return CredentialInfo{KeyID: keyID, Label: record.Label, CreatedMs: record.CreatedMs,
		Authority: record.Authority, Role: record.Role, ExpiresMs: record.ExpiresMs}
}

// issue generates a credential and returns it with its description. It stores nothing.
func (r *Registry) issue(ctx context.Context, label string) (Credential, CredentialInfo, error) {
	authority, err := r.cfg.Fingerprint(ctx)
	if err != nil {
		return Credential{}, CredentialInfo{},
			fmt.Errorf("get the certificate authority's fingerprint for a new credential: %w", err)
	}
	c, info := r.issueUnder(authority, label)
	return c, info, nil
}

// issueUnder is like issue, for a caller that has the authority's fingerprint.
func (r *Registry) issueUnder(authority, label string) (Credential, CredentialInfo) {
	c := newCredential(authority, r.cfg.Pepper)
	return c, CredentialInfo{KeyID: c.KeyID(), Label: label, CreatedMs: r.cfg.Now().UnixMilli(), Authority: authority}
}

// CreateCredential makes another credential for a tenant, or for an administrator if owner is tenant 0. The label is
// only for display and may be empty. After an error, the credential may have been stored anyway. That is harmless,
// because its secret is never revealed.
func (r *Registry) CreateCredential(
	ctx context.Context, owner proto.TenantID, label string,
) (Credential, CredentialInfo, error) {
	return r.createCredential(ctx, owner, label, Limits{})
}

func checkLabel(label string) error {
	unprintable := func(c rune) bool { return !unicode.IsPrint(c) }
	if !utf8.ValidString(label) || utf8.RuneCountInString(label) > labelLengthMax ||
		strings.ContainsFunc(label, unprintable) {
		return rpcerr.Invalid("label", fmt.Sprintf("must be at most %d printable characters", labelLengthMax))
	}
	return nil
}

// createCredential stores a new credential. The caller has checked the limits.
func (r *Registry) createCredential(
	ctx context.Context, owner proto.TenantID, label string, limits Limits,
) (Credential, CredentialInfo, error) {
	if err := checkLabel(label); err != nil {
		return Credential{}, CredentialInfo{}, err
	}
	c, info, err := r.issue(ctx, label)
	if err != nil {
		return Credential{}, CredentialInfo{}, err
	}
	if info.Role = limits.Role; limits.ValidMs != 0 {
		info.ExpiresMs = r.cfg.Calendar().UnixMilli() + limits.ValidMs
	}
	mutations, err := r.credentialMutations(c, owner, info)
	if err != nil {
		return Credential{}, CredentialInfo{}, err
	}
	if err := r.cfg.KV.Commit(ctx, []Condition{{mutations[0].Key, 0}}, mutations); err != nil {
		return Credential{}, CredentialInfo{},
			fmt.Errorf("create credential of tenant %d: %w", owner, err)
	}
	return c, info, nil
}

// BootstrapAdmin makes a credential with the role admin; each call makes another one. A node calls it to get the
// credential that it writes to a file for the operator. Clients cannot call it.
func (r *Registry) BootstrapAdmin(ctx context.Context) (Credential, error) {
	c, _, err := r.CreateCredential(ctx, proto.SystemTenant, "written by a node")
	return c, err
}

// Credentials returns the credentials of a tenant, or of the administrators if owner is tenant 0, the oldest first.
func (r *Registry) Credentials(
	ctx context.Context, owner proto.TenantID,
) ([]CredentialInfo, error) {
	items, err := r.cfg.KV.Scan(ctx, credentialPrefixOf(owner))
	if err != nil {
		return nil, fmt.Errorf("list credentials of tenant %d: %w", owner, err)
	}
	list, err := credentialsIn(items)
	if err != nil {
		return nil, fmt.Errorf("list credentials of tenant %d: %w", owner, err)
	}
	slices.SortStableFunc(list, func(a, b CredentialInfo) int {
		return cmp.Compare(a.CreatedMs, b.CreatedMs)
	})
	return list, nil
}

// credentialsIn decodes entries of the lists of credentials.
func credentialsIn(items []Item) ([]CredentialInfo, error) {
	list := make([]CredentialInfo, len(items))
	for i, item := range items {
		record := new(internalpb.CredentialRecord)
		_, keyID, err := parseCredentialKey(item.Key)
		if err == nil {
			err = unmarshal(item, record)
		}
		if err != nil {
			return nil, err
		}
		list[i] = infoOf(keyID, record)
	}
	return list, nil
}

// CountByAuthority returns how many credentials contain one of the given fingerprints of certificate authorities.
func (r *Registry) CountByAuthority(ctx context.Context, fingerprints ...string) (n int, err error) {
	items, err := r.cfg.KV.Scan(ctx, credentialPrefix)
	if err != nil {
		return 0, fmt.Errorf("count credentials: %w", err)
	}
	for _, item := range items {
		record := new(internalpb.CredentialRecord)
		if err := unmarshal(item, record); err != nil {
			return 0, fmt.Errorf("count credentials: %w", err)
		}
		if slices.Contains(fingerprints, record.Authority) {
			n++
		}
	}
	return n, nil
}

// RevokeCredential deletes a credential of the owner. Within 5 seconds all nodes refuse it. callerKeyID identifies the
// admin credential that makes the call. That credential cannot revoke itself, and must still exist when the revocation
// commits. So at least one admin credential always remains (I6).
//
// Errors: *NotFoundError, *OwnCredentialError, *LastingAdminError, *UnauthenticatedError when the caller's own
// credential was revoked meanwhile.
func (r *Registry) RevokeCredential(
	ctx context.Context, owner proto.TenantID, keyID, callerKeyID string,
) error {
	if keyID == callerKeyID {
		return &OwnCredentialError{KeyID: keyID}
	}
	for range changeAttempts {
		err := r.tryRevoke(ctx, owner, keyID, callerKeyID)
		if _, changed := failedCondition(err); !changed {
			return err
		}
	}
	return rpcerr.Throttled("too many calls change the credentials at the same time", time.Second)
}

// tryRevoke makes one attempt to revoke a credential. It returns a ConditionFailedError if that credential or the
// caller's credential was changed or revoked meanwhile.
func (r *Registry) tryRevoke(
	ctx context.Context, owner proto.TenantID, keyID, callerKeyID string,
) error {
	record, callerRecord := new(internalpb.ApiKeyRecord), new(internalpb.ApiKeyRecord)
	version, err := getRecord(ctx, r.cfg.KV, apiKeyRecordKey(keyID), record)
	if err != nil {
		return err
	}
	if version == 0 || proto.TenantID(record.Tenant) != owner {
		return &NotFoundError{What: "credential " + keyID}
	}
	callerVersion, err := getRecord(ctx, r.cfg.KV, apiKeyRecordKey(callerKeyID), callerRecord)
	if err != nil {
		return err
	}
	if callerVersion == 0 {
		return unknownCredential()
	}
	if isLastingAdmin(record) && !isLastingAdmin(callerRecord) {
		return &LastingAdminError{KeyID: keyID}
	}
	conditions := []Condition{
		{apiKeyRecordKey(keyID), version}, {apiKeyRecordKey(callerKeyID), callerVersion},
	}
	err = r.cfg.KV.Commit(ctx, conditions, []Mutation{
		{Key: apiKeyRecordKey(keyID), Delete: true}, {Key: credentialKey(owner, keyID), Delete: true},
	})
	if err != nil {
		return fmt.Errorf("revoke credential %s: %w", keyID, err)
	}
	return nil
}

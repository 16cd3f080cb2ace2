package tenant

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// readRecords reads the records of a credential or token key, and those of its tenant. id is the key of its entry in
// the cache.
func (a *Authenticator) readRecords(ctx context.Context, id string) (*lookupResult, error) {
	found := &lookupResult{startedAt: a.cfg.Now()}
	read := a.readCredential
	if strings.HasPrefix(id, tokenKeyPrefix) {
		read = a.readTokenKey
	}
	err := read(ctx, id, found)
	if err == nil && found.principal.Role() == authz.RoleTenant {
		found.refusal, err = a.checkTenant(ctx, &found.principal)
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

// readCredential fills in found from the records of a credential and its role. If the credential does not exist, it
// changes nothing.
func (a *Authenticator) readCredential(ctx context.Context, keyID string, found *lookupResult) error {
	record := new(internalpb.ApiKeyRecord)
	version, err := getRecord(ctx, a.cfg.KV, apiKeyRecordKey(keyID), record)
	if err != nil || version == 0 {
		return err
	}
	role, err := authz.ParseRole(strings.TrimPrefix(record.Role, limitedPrefix))
	if err != nil {
		return err
	}
	id := proto.TenantID(record.Tenant)
	if found.principal, err = authz.NewPrincipal(id, role); err != nil {
		return err
	}
	found.secretHMAC, found.expiresMs = record.Hmac, record.ExpiresMs
	if record.Held {
		found.refusal = heldCredential()
	}
	if record.TenantRole == "" {
		return nil
	}
	policy, stored := authz.MissingRole(record.TenantRole), new(vipkvpb.Role)
	if version, err = getRecord(ctx, a.cfg.KV, roleKey(id, record.TenantRole), stored); err != nil {
		return err
	}
	if version != 0 {
		if policy, err = authz.Compile(stored); err != nil {
			return fmt.Errorf("role %s of tenant %d: %w", record.TenantRole, id, err)
		}
	}
	found.principal = found.principal.Restrict(policy)
	return nil
}

// checkTenant reads the record of p's tenant, and adds the beginning of its history to p. If the tenant is not active,
// refusal is the error for the client. err is set if the read failed.
func (a *Authenticator) checkTenant(ctx context.Context, p *authz.Principal) (refusal, err error) {
	if err := awaitBranches(ctx, a.cfg.Branched); err != nil {
		return nil, err
	}
	record, err := byID(ctx, a.cfg.KV, p.Tenant())
	var gone *NotFoundError
	switch {
	case errors.As(err, &gone):
		return unknownCredential(), nil
	case err != nil:
		return nil, err
	}
	*p = p.WithHistoryFrom(record.HistoryFrom).WithSwapped(hasSwapped(record)).WithBranch(branchOf(record), Elsewhere(record.PairRole))
	if record.PairRole != unpaired {
		*p = p.WithGeneration(record.Generation)
	}
	if record.Generation != 0 && a.cfg.LearnPairs != nil {
		err = a.cfg.LearnPairs(ctx)
	}
	if refusal = checkActive(record); refusal != nil && Elsewhere(record.PairRole) {
		refusal = rpcerr.NotPrimary(record.Generation) // the primary may have resumed the tenant
	}
	return refusal, err
}

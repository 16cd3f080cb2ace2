package tenant

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// expiredPageItems is how many credentials one call of DeleteExpired looks at.
const expiredPageItems = 250

// FindCredential returns the description and the owner of the credential with a key id, or *NotFoundError.
func (r *Registry) FindCredential(ctx context.Context, keyID string) (CredentialInfo, proto.TenantID, error) {
	key, listed := new(internalpb.ApiKeyRecord), new(internalpb.CredentialRecord)
	version, err := getRecord(ctx, r.cfg.KV, apiKeyRecordKey(keyID), key)
	owner := proto.TenantID(key.Tenant)
	if err == nil && version != 0 {
		version, err = getRecord(ctx, r.cfg.KV, credentialKey(owner, keyID), listed)
	}
	if err == nil && version == 0 {
		err = &NotFoundError{What: "credential " + keyID}
	}
	return infoOf(keyID, listed), owner, err
}

// DeleteExpired looks at one page of all owners' credentials, and deletes those that expired before the given time. The cursor is
// empty for the first page, and next is empty after the last.
func (r *Registry) DeleteExpired(ctx context.Context, beforeMs int64, cursor string) (next string, deleted int, err error) {
	span := PrefixSpan(credentialPrefix)
	span.Start, span.Limit = max(span.Start, cursor), expiredPageItems
	items, err := r.cfg.KV.ScanSpan(ctx, span)
	if err != nil {
		return "", 0, fmt.Errorf("list credentials: %w", err)
	}
	byOwner := map[proto.TenantID][]Item{}
	for _, item := range items {
		record := new(internalpb.CredentialRecord)
		owner, _, err := parseCredentialKey(item.Key)
		if err := errors.Join(err, unmarshal(item, record)); err != nil {
			return "", 0, err
		}
		if record.ExpiresMs != 0 && record.ExpiresMs < beforeMs {
			byOwner[owner] = append(byOwner[owner], item)
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(byOwner)) {
		n, err := r.deleteListed(ctx, owner, byOwner[owner])
		if err != nil {
			return "", deleted, fmt.Errorf("delete expired credentials of tenant %d: %w", owner, err)
		}
		deleted += n
	}
	if len(items) == expiredPageItems {
		next = items[len(items)-1].Key + "\x00"
	}
	return next, deleted, nil
}

// deleteListed deletes the credentials with the given entries of an owner's list. It leaves those of a standby, which follow its
// primary's. A replacement may have moved the entries to another tenant, so it deletes nothing if one has changed.
func (r *Registry) deleteListed(ctx context.Context, owner proto.TenantID, entries []Item) (deleted int, err error) {
	record := new(internalpb.TenantRecord) // stays empty for the operators
	if _, err := getRecord(ctx, r.cfg.KV, idKey(owner), record); err != nil || Elsewhere(record.PairRole) {
		return 0, err
	}
	var w writes
	prefix := credentialPrefixOf(owner)
	for _, entry := range entries {
		w.require(entry.Key, entry.Version)
		w.delete(entry.Key, apiKeyRecordKey(entry.Key[len(prefix):]))
	}
	err = w.commit(ctx, r.cfg.KV)
	if _, changed := failedCondition(err); changed {
		return 0, nil
	}
	return len(entries), err
}

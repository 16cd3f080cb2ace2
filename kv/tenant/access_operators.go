package tenant

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// heldOperatorsKey is written together with each held credential of an operator, and deleted after the last is released.
const heldOperatorsKey = "tenant/held-operators"

// AdoptOperators adds the operators' credentials of another cluster. They can be listed and revoked, but are refused
// until ConfirmRecovery. Otherwise an administrator who was revoked after the backup could confirm, and a scheduled job
// would back up a half-restored cluster. The caller checks the gate version.Succession.
func (r *Registry) AdoptOperators(ctx context.Context, credentials []*internalpb.HashedCredential) error {
	entries, err := r.entriesOf(&internalpb.Access{Credentials: credentials}, proto.SystemTenant)
	if err != nil {
		return err
	}
	return retryChange(func() error {
		listed, err := r.listedKeys(ctx, proto.SystemTenant)
		if err != nil {
			return err
		}
		return r.addEntries(ctx, entries, listed, nil, []Mutation{{Key: heldOperatorsKey, Value: []byte{1}}})
	})
}

// tryReleaseOperators makes one attempt to release all credentials from AdoptOperators.
func (r *Registry) tryReleaseOperators(ctx context.Context) error {
	_, mark, found, err := r.cfg.KV.Get(ctx, heldOperatorsKey)
	if err != nil || !found {
		return err
	}
	list, err := r.Credentials(ctx, proto.SystemTenant)
	if err != nil {
		return err
	}
	for _, c := range list {
		key, record := apiKeyRecordKey(c.KeyID), new(internalpb.ApiKeyRecord)
		version, err := getRecord(ctx, r.cfg.KV, key, record)
		if err != nil {
			return err
		}
		if !record.Held {
			continue
		}
		record.Held = false
		m, err := putRecord(key, record)
		if err == nil {
			err = r.cfg.KV.Commit(ctx, []Condition{{key, version}}, []Mutation{m})
		}
		if err != nil {
			return err
		}
	}
	return r.cfg.KV.Commit(ctx, []Condition{{heldOperatorsKey, mark}}, []Mutation{{Key: heldOperatorsKey, Delete: true}})
}

func heldCredential() error {
	return &UnauthenticatedError{Reason: "the credential was restored from a backup, and is refused until " +
		"`vipkv cluster recover confirm` is run with this cluster's own admin credential"}
}

package tenant

import (
	"context"
	"slices"
	"strings"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// revisionKey is written together with each change that may take access away. While its version stays the same, all
// cached results of an Authenticator are valid. So a node keeps its whole cache valid by reading this one key once a
// second.
//
// Its value is a RevisionRecord, which names the tenants of the latest changes. A node that finds the version that it
// knows in this list invalidates only those tenants. Otherwise it invalidates all. Until the gate version.Permissions
// opens, the value is unknownChange, as nodes of the first version write it.
const revisionKey = "auth/revision"

const (
	// unknownChange is a value of revisionKey that names no tenant. It is not a valid RevisionRecord.
	unknownChange = "\x01"
	// changesMax bounds the list in a RevisionRecord. It exceeds the number of changes between two polls, unless
	// hundreds of tenants change in one second.
	changesMax = 512
	// revisionAttempts bounds the attempts to extend the list while other changes do the same.
	revisionAttempts = 32
)

// revisionKV is a SystemKV that adds a write of revisionKey to each Commit that may invalidate a cached result.
type revisionKV struct {
	SystemKV
	clusterVersion version.Source
}

// Commit implements SystemKV.
func (r revisionKV) Commit(
	ctx context.Context, conditions []Condition, mutations []Mutation,
) error {
	invalidates := func(m Mutation) bool { return invalidatesCache(conditions, m) }
	if !slices.ContainsFunc(mutations, invalidates) {
		return r.SystemKV.Commit(ctx, conditions, mutations)
	}
	conditions, mutations = slices.Clip(conditions), slices.Clip(mutations)
	if t, ok := soleTenant(mutations); ok && r.clusterVersion.Open(version.Permissions) {
		for range revisionAttempts {
			unchanged, extend, err := r.extendList(ctx, t)
			if err != nil {
				return err
			}
			err = r.SystemKV.Commit(ctx, append(conditions, unchanged), append(mutations, extend))
			if index, failed := failedCondition(err); !failed || index != len(conditions) {
				return err
			}
		}
	}
	// A revocation must not fail because of other changes. This write cannot conflict, but invalidates all tenants.
	return r.SystemKV.Commit(ctx, conditions, append(mutations, Mutation{Key: revisionKey, Value: []byte(unknownChange)}))
}

// extendList returns the write that adds a change of the tenant to the RevisionRecord, and the condition for it.
func (r revisionKV) extendList(ctx context.Context, t proto.TenantID) (Condition, Mutation, error) {
	value, version, _, err := r.Get(ctx, revisionKey)
	if err != nil {
		return Condition{}, Mutation{}, err
	}
	changes := append(changesIn(value), &internalpb.RevisionRecord_Change{Tenant: uint32(t), Replaces: version})
	m, err := putRecord(revisionKey, &internalpb.RevisionRecord{Changes: changes[max(0, len(changes)-changesMax):]})
	return Condition{revisionKey, version}, m, err
}

// changesIn returns the list in a value of revisionKey. It is empty for unknownChange.
func changesIn(value []byte) []*internalpb.RevisionRecord_Change {
	record := new(internalpb.RevisionRecord)
	if pb.Unmarshal(value, record) != nil {
		return nil
	}
	return record.Changes
}

// changedSince returns the tenants that have changed since revisionKey had the given version. ok is false if the value
// does not say.
func changedSince(value []byte, version uint64) (tenants []proto.TenantID, ok bool) {
	for _, c := range changesIn(value) {
		if ok = ok || c.Replaces == version; ok {
			tenants = append(tenants, proto.TenantID(c.Tenant))
		}
	}
	return tenants, ok
}

// invalidatesCache reports whether a mutation may invalidate a cached result, because it changes or deletes the record
// of a credential, token key or tenant. Creating such a record invalidates nothing. A mutation creates a record if one
// of the conditions requires that its key does not exist. Creating a role does invalidate, because credentials and
// tokens may name it already.
func invalidatesCache(conditions []Condition, m Mutation) bool {
	under := func(prefix string) bool { return strings.HasPrefix(m.Key, prefix) }
	if !under(apiKeyPrefix) && !under(idPrefix) && !under(tokenKeyPrefix) {
		return under(rolePrefix)
	}
	return m.Delete || !slices.Contains(conditions, Condition{Key: m.Key})
}

// soleTenant returns the tenant whose records the mutations change. ok is false unless their keys name exactly one. The
// key of a credential or token key names no tenant, but its entry in the tenant's list always changes with it.
func soleTenant(mutations []Mutation) (t proto.TenantID, ok bool) {
	for _, m := range mutations {
		for _, prefix := range []string{idPrefix, credentialPrefix, rolePrefix, tokenKeyListPrefix} {
			rest, found := strings.CutPrefix(m.Key, prefix)
			if !found {
				continue
			}
			digits, _, _ := strings.Cut(rest, "/")
			id, err := parseID(digits)
			if err != nil || ok && id != t {
				return 0, false
			}
			t, ok = id, true
		}
	}
	return t, ok
}

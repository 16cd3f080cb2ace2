package tenant

import (
	"context"
	"slices"
	"strings"
)

// revisionKey is written together with each change that may take access away. While its version stays the same, all
// cached results of an Authenticator are valid. So a node keeps its whole cache valid by reading this one key once a
// second.
const revisionKey = "auth/revision"

// revisionKV is a SystemKV that adds a write of revisionKey to each Commit that may invalidate a cached result.
type revisionKV struct{ SystemKV }

// Commit implements SystemKV.
func (r revisionKV) Commit(
	ctx context.Context, conditions []Condition, mutations []Mutation,
) error {
	invalidates := func(m Mutation) bool { return invalidatesCache(conditions, m) }
	if slices.ContainsFunc(mutations, invalidates) {
		mutations = append(slices.Clone(mutations), Mutation{Key: revisionKey, Value: []byte{1}})
	}
	return r.SystemKV.Commit(ctx, conditions, mutations)
}

// invalidatesCache reports whether a mutation may invalidate a cached result, because it changes or deletes the record
// of a credential or tenant. Creating a record invalidates nothing. A mutation creates a record if one of the
// conditions requires that its key does not exist.
func invalidatesCache(conditions []Condition, m Mutation) bool {
	if !strings.HasPrefix(m.Key, apiKeyPrefix) && !strings.HasPrefix(m.Key, idPrefix) {
		return false
	}
	return m.Delete || !slices.Contains(conditions, Condition{Key: m.Key})
}

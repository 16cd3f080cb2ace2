package tenant

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// loadMarksPerCommit is the number of marks that one commit deletes.
const loadMarksPerCommit = 1000

func loadMarkPrefix(t proto.TenantID) string { return fmt.Sprintf("tenant/loaded/%010d/", t) }

// LoadMark says that some rows of a restoring tenant are stored, so that a repeated load can skip them.
type LoadMark struct {
	Tenant proto.TenantID
	Digest []byte // of the rows
	// Cluster is the id of the cluster that has stored them. A recovered cluster may have the mark without the rows, but has another id.
	Cluster string
}

func (m LoadMark) key() string { return fmt.Sprintf("%s%x", loadMarkPrefix(m.Tenant), m.Digest) }

// HasLoadMark reports whether the mark is set.
func (r *Registry) HasLoadMark(ctx context.Context, m LoadMark) (bool, error) {
	cluster, _, found, err := r.cfg.KV.Get(ctx, m.key())
	return found && string(cluster) == m.Cluster, err
}

// SetLoadMark stores a mark until the tenant's restore ends. It does nothing if the tenant is not restoring.
func (r *Registry) SetLoadMark(ctx context.Context, m LoadMark) error {
	return retryChange(func() error {
		record := new(internalpb.TenantRecord)
		stored, err := getRecord(ctx, r.cfg.KV, idKey(m.Tenant), record)
		if err != nil || record.Phase != restoring {
			return err
		}
		return r.cfg.KV.Commit(ctx, []Condition{{idKey(m.Tenant), stored}}, []Mutation{{Key: m.key(), Value: []byte(m.Cluster)}})
	})
}

func deleteLoadMarks(ctx context.Context, kv SystemKV, t proto.TenantID) error {
	span := PrefixSpan(loadMarkPrefix(t))
	span.Limit, span.KeysOnly = loadMarksPerCommit, true
	for {
		marks, err := kv.ScanSpan(ctx, span)
		if err != nil || len(marks) == 0 {
			return err
		}
		deletions := make([]Mutation, len(marks))
		for i, m := range marks {
			deletions[i], span.Start = Mutation{Key: m.Key, Delete: true}, m.Key
		}
		if err := kv.Commit(ctx, nil, deletions); err != nil {
			return err
		}
	}
}

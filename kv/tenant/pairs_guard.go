package tenant

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// markPrefix begins a key for each paired tenant. A primary writes it with each change of its records, so its version is
	// RecordsStamp.records. A standby stores its CopyMark there.
	markPrefix = "tenant/mark/"
	// marksKey is written with the mark of any primary.
	marksKey = "tenant/marks"
)

// pairGuard is a SystemKV that refuses to change the records of a standby or to delete a paired tenant, and marks the
// changes of a primary. The role is a condition of the Commit, so no change slips past a switch.
type pairGuard struct {
	SystemKV
	clusterVersion version.Source
}

// Commit implements SystemKV.
func (g pairGuard) Commit(ctx context.Context, conditions []Condition, mutations []Mutation) error {
	t, sole := soleTenant(mutations) // a replacement changes two, and checks their roles itself
	if !sole || t == 0 || !g.clusterVersion.Open(version.Standby) || slices.Contains(conditions, Condition{Key: idKey(t)}) {
		return g.SystemKV.Commit(ctx, conditions, mutations)
	}
	touches := func(prefix string) bool {
		return slices.ContainsFunc(mutations, func(m Mutation) bool { return strings.HasPrefix(m.Key, prefix) })
	}
	key, mark := numbered(pairPrefix, uint32(t)), numbered(markPrefix, uint32(t))
	for range changeAttempts {
		p, w := new(internalpb.PairRecord), writes{conditions: slices.Clip(conditions), mutations: slices.Clip(mutations)}
		stored, err := getRecord(ctx, g.SystemKV, key, p)
		switch deletes := touches(deletionPrefix); {
		case err != nil:
			return err
		case deletes && p.Role != unpaired:
			return errPaired(p.Name)
		case deletes && p.Unswept:
			return rpcerr.Throttled("the tenant's journal is still being deleted", time.Second)
		case deletes && stored != 0:
			w.delete(key, mark)
		case Elsewhere(p.Role) && !touches(heldPrefix):
			return errElsewhere(p.Name)
		case p.Role == primary:
			w.put(mark, new(internalpb.CopyMark))
			w.touch(marksKey)
		}
		if stored != 0 && touches(deletionPrefix) && !touches(fencesKey) {
			w.touch(fencesKey)
		}
		w.require(key, stored)
		err = w.commit(ctx, g.SystemKV)
		if index, failed := failedCondition(err); !failed || index != len(conditions) {
			return err
		}
	}
	return rpcerr.Throttled("the tenant is changing sides", time.Second)
}

func errPaired(name string) error {
	return status.Errorf(codes.FailedPrecondition, "tenant %q is paired with another cluster; "+
		"first delete its standby with `vipkv standby remove %[1]s`", name)
}

func errElsewhere(name string) error {
	return status.Errorf(codes.FailedPrecondition, "this cluster is not the primary of tenant %q; "+
		"run the command on the cluster that is, which `vipkv standby status` names", name)
}

// CheckServedHere returns the error for an operator who acts on a tenant that the peer serves, or nil.
func CheckServedHere(record *internalpb.TenantRecord) error {
	if Elsewhere(record.PairRole) {
		return errElsewhere(record.Name)
	}
	return nil
}

// MarksVersion returns a number that grows with each change of a primary's records. A start of the cluster is one.
func (r *Registry) MarksVersion(ctx context.Context) (uint64, error) {
	_, stored, _, err1 := r.cfg.KV.Get(ctx, marksKey)
	started, err2 := r.Starts(ctx)
	return max(stored, started.Last().GetAfter()), cmp.Or(err1, err2)
}

// Mark is the stored mark of a paired tenant; see markPrefix.
type Mark struct {
	*internalpb.CopyMark
	Version uint64
}

// Marks returns the marks by tenant.
func (r *Registry) Marks(ctx context.Context) (map[uint32]Mark, error) {
	items, err := r.cfg.KV.Scan(ctx, markPrefix)
	marks := make(map[uint32]Mark, len(items))
	for _, item := range items {
		m := Mark{new(internalpb.CopyMark), item.Version}
		t, err := parseID(strings.TrimPrefix(item.Key, markPrefix))
		if err == nil {
			err = unmarshal(item, m.CopyMark)
		}
		if err != nil {
			return nil, err
		}
		marks[uint32(t)] = m
	}
	return marks, err
}

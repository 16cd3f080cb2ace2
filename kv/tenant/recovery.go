package tenant

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/problem"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A cluster that has lost writes of its system range may have lost revocations. So a recovery suspends all tenants,
// which binaries of every version respect, until the operator confirms. heldPrefix marks the tenants that it has
// suspended. A mark is written together with the tenant's record, so their versions differ once the record has changed.
const heldPrefix = "tenant/held/"

func heldKey(t proto.TenantID) string { return fmt.Sprintf("%s%010d", heldPrefix, t) }

// lostTenantIDs is how many ids Hold skips, for tenants whose creation was lost.
const lostTenantIDs = 1000

// Hold suspends all active tenants until Registry.ConfirmRecovery, and returns their names. It also makes sure that new
// tenants get ids above highest, so that they inherit no data of a tenant whose record was lost. No node may run on kv.
// now is the timestamp until which the tenants count as active, or 0 while the gate version.Lifecycle is closed.
func Hold(ctx context.Context, kv SystemKV, highest proto.TenantID, now proto.Timestamp) (names []string, err error) {
	items, err := kv.Scan(ctx, idPrefix)
	if err != nil {
		return nil, fmt.Errorf("list the tenants: %w", err)
	}
	for _, item := range items {
		record := new(internalpb.TenantRecord)
		if err := unmarshal(item, record); err != nil {
			return nil, err
		}
		if record.Phase != active && !record.SuspendedForSwap { // a replacement would lift its own suspension
			continue
		}
		if now != 0 && record.Phase == active {
			addPast(record, now)
		}
		record.Phase, record.SuspendedForSwap = suspended, false
		m, err := putRecord(item.Key, record)
		if err == nil {
			mark := Mutation{Key: heldPrefix + strings.TrimPrefix(item.Key, idPrefix), Value: []byte(record.Name)}
			err = kv.Commit(ctx, nil, []Mutation{m, mark})
		}
		if err != nil {
			return nil, fmt.Errorf("suspend tenant %s: %w", record.Name, err)
		}
		names = append(names, record.Name)
	}
	alloc := &internalpb.AllocatorRecord{Next: 1}
	if _, err := getRecord(ctx, kv, allocKey, alloc); err != nil {
		return nil, err
	}
	alloc.Next = min(max(alloc.Next, uint64(highest)+1)+lostTenantIDs, uint64(keys.InternalTenant))
	m, err := putRecord(allocKey, alloc)
	if err != nil {
		return nil, err
	}
	return names, kv.Commit(ctx, nil, []Mutation{m})
}

// AllRecords returns the records of all tenants in kv by id, including that of the internal tenant.
func AllRecords(ctx context.Context, kv SystemKV) (map[proto.TenantID]*internalpb.TenantRecord, error) {
	records, internal := map[proto.TenantID]*internalpb.TenantRecord{}, new(internalpb.TenantRecord)
	version, err := getRecord(ctx, kv, internalKey, internal)
	if err != nil {
		return nil, err
	}
	if version != 0 {
		records[keys.InternalTenant] = internal
	}
	items, err := kv.Scan(ctx, idPrefix)
	for _, item := range items {
		record := new(internalpb.TenantRecord)
		err = errors.Join(err, unmarshal(item, record))
		records[proto.TenantID(record.Id)] = record
	}
	return records, err
}

// RecoveryProblems tells the cluster's status whether a recovery waits for its confirmation. nowMs is the cluster's
// time.
func (r *Registry) RecoveryProblems(ctx context.Context, nowMs int64) ([]*vipkvpb.Problem, error) {
	marks, err := r.cfg.KV.ScanSpan(ctx, Span{Start: heldOperatorsKey, End: PrefixSpan(heldPrefix).End}) // they are adjacent
	if len(marks) == 0 {
		return nil, err
	}
	what := fmt.Sprintf("a recovery has suspended %d tenants", len(marks))
	if marks[0].Key == heldOperatorsKey {
		what = fmt.Sprintf("a restore has suspended %d tenants and the restored credentials of operators", len(marks)-1)
	}
	p := problem.New(problem.Recovery, 0, what+", because revoked credentials may be valid again: "+
		"revoke those again, then run vipkv cluster recover confirm")
	p.AgeMs = max(0, nowMs-proto.Timestamp(marks[0].Version).Physical())
	return []*vipkvpb.Problem{p}, nil
}

// ConfirmRecovery resumes the tenants that Hold has suspended. A suspended tenant whose record has changed since stays
// suspended, because an administrator may have decided so; kept names these. After an error, the call can be repeated.
// It does the same after FinishRestore with credentials, and releases the credentials of AdoptOperators.
func (r *Registry) ConfirmRecovery(ctx context.Context) (resumed, kept []string, err error) {
	if err := awaitBranches(ctx, r.cfg.Branched); err != nil { // BranchAll rewrites the records and the marks
		return nil, nil, err
	}
	marks, err := r.cfg.KV.Scan(ctx, heldPrefix)
	if err != nil {
		return nil, nil, err
	}
	for _, mark := range marks {
		key, record := idPrefix+strings.TrimPrefix(mark.Key, heldPrefix), new(internalpb.TenantRecord)
		version, err := getRecord(ctx, r.cfg.KV, key, record)
		if err != nil {
			return resumed, kept, err
		}
		unchanged, unmark := Condition{key, version}, []Mutation{{Key: mark.Key, Delete: true}}
		if version == mark.Version {
			err = r.commitPhase(ctx, record, unchanged, phaseChange{to: active, also: unmark})
		} else {
			err = r.cfg.KV.Commit(ctx, []Condition{unchanged}, unmark)
		}
		if err != nil {
			return resumed, kept, fmt.Errorf("resume tenant %s: %w", mark.Value, err)
		}
		if version == mark.Version {
			resumed = append(resumed, record.Name)
		} else if record.Phase == suspended {
			kept = append(kept, record.Name)
		}
	}
	return resumed, kept, retryChange(func() error { return r.tryReleaseOperators(ctx) })
}

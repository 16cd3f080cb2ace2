// Package hold decides how far back the versions of each tenant are kept. It is the only place that does.
//
// Four things keep old versions, and the oldest counts:
//
//   - The history: the cluster's, or the tenant's own if that is longer.
//   - The tenant's barriers.
//   - The holds of the tenant's consumers. They yield if they make the tenant reach its storage quota.
//   - The holds of backup jobs. They are the operator's, and yield for a tenant for which they keep too much.
//     A switch or a promotion extends them (ofPairs).
//
// The first three are in the tenant's internalpb.BarriersRecord, and the last in each job's internalpb.HoldRecord. All
// lie in the system range. Garbage collection removes what lies below SafePoints.All, and ranges then refuse such reads
// (package safepoint). Package census counts what the holds keep, and package quota makes them yield.
package hold

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// SafePoints has the safe points of all tenants at one timestamp. For each tenant, All <= Own <= Plain <= Usual.
type SafePoints struct {
	Usual proto.Timestamp  // by the cluster's history
	Plain safepoint.Points // also by the tenant's history and barriers
	Own   safepoint.Points // also by the holds of its consumers
	All   safepoint.Points // also by the holds of backup jobs

	RecordedMs int64 // the cluster's history in the system tenant's record; 0: none
}

// Read returns the safe points at the timestamp now, which must have been taken from the oracle before the call. Then a
// hold that Read misses was set after now, and lies at or above these safe points (mvcc I10).
func Read(ctx context.Context, kv tenant.SystemKV, now proto.Timestamp, history time.Duration) (*SafePoints, error) {
	items, err := kv.Scan(ctx, mvcc.BarriersPrefix)
	if err != nil {
		return nil, err
	}
	var records []*internalpb.BarriersRecord
	var jobs []*internalpb.HoldRecord
	for _, item := range items {
		if strings.HasPrefix(item.Key, mvcc.HoldsPrefix) {
			jobs = append(jobs, &internalpb.HoldRecord{})
			err = gproto.Unmarshal(item.Value, jobs[len(jobs)-1])
		} else {
			records = append(records, &internalpb.BarriersRecord{})
			err = gproto.Unmarshal(item.Value, records[len(records)-1])
		}
		if err != nil {
			return nil, fmt.Errorf("decode %s: %w", item.Key, err)
		}
	}
	pairs, err := tenant.ListPairs(ctx, kv)
	if err != nil {
		return nil, err
	}
	return At(now, history, records, slices.Concat(jobs, ofPairs(pairs, jobs), ofUnfinished(jobs))), nil
}

// ofUnfinished returns the holds of the jobs' unfinished full backups.
func ofUnfinished(jobs []*internalpb.HoldRecord) (holds []*internalpb.HoldRecord) {
	for _, j := range jobs {
		for i, u := range j.Unfinished {
			h := &internalpb.HoldRecord{Tenants: []uint32{u.Id}, At: u.At, ExpiresMs: j.ExpiresMs}
			if i == len(j.Unfinished)-1 && int(j.UnfinishedCount) > len(j.Unfinished) {
				h.Tenants = j.Tenants // it stands for the newer ones, which are not listed
			}
			holds = append(holds, h)
		}
	}
	return holds
}

// At computes the safe points from the records of tenants and of backup jobs.
func At(now proto.Timestamp, history time.Duration, records []*internalpb.BarriersRecord, jobs []*internalpb.HoldRecord) *SafePoints {
	recordOf := map[uint32]*internalpb.BarriersRecord{}
	for _, r := range records {
		recordOf[r.Tenant] = r
	}
	cluster := recordOf[uint32(proto.SystemTenant)]
	if cluster != nil { // barriers are accepted by this record, while this node may still have a shorter setting
		history = max(history, time.Duration(mvcc.RecordedHistory(now, cluster))*time.Millisecond)
	}
	s := &SafePoints{Usual: mvcc.SafePoint(now, history.Milliseconds(), nil), RecordedMs: cluster.GetHistoryMs()}
	backups := gather(now, jobs)
	// The safe points change only at a tenant that some record names, and at the next one.
	var borders []uint32
	for _, t := range slices.Concat(slices.Collect(maps.Keys(recordOf)), backups.named,
		[]uint32{uint32(proto.SystemTenant), uint32(keys.InternalTenant)}) {
		borders = append(borders, t, t+1)
	}
	slices.Sort(borders)
	for _, t := range slices.Compact(borders) {
		id, r, plain, own := proto.TenantID(t), recordOf[t], s.Usual, s.Usual
		if r != nil {
			plain, own = mvcc.PlainSafePoint(now, history.Milliseconds(), r), mvcc.TenantSafePoint(now, history.Milliseconds(), r)
		}
		all := own
		if id != proto.SystemTenant && id < keys.InternalTenant {
			all = backups.lower(all, t, r.GetBackupsYielded())
		}
		s.Plain, s.Own, s.All = s.Plain.Append(id, plain), s.Own.Append(id, own), s.All.Append(id, all)
	}
	return s
}

// job is a backup job whose hold has not expired.
type job struct {
	*internalpb.HoldRecord
	failedAt map[uint32]uint64 // replaces At for the tenants that the last run has left out
}

// backups has the jobs by the tenants that they cover.
type backups struct {
	ofAll    []job
	byTenant map[uint32][]job
	named    []uint32 // the tenants that any job names
}

func gather(now proto.Timestamp, records []*internalpb.HoldRecord) backups {
	b := backups{byTenant: map[uint32][]job{}}
	for _, r := range records {
		if r.ExpiresMs <= now.Physical() {
			continue
		}
		j := job{r, map[uint32]uint64{}}
		for _, f := range r.Failed {
			j.failedAt[f.Id], b.named = f.HoldAt, append(b.named, f.Id)
		}
		for _, t := range r.Tenants {
			b.byTenant[t], b.named = append(b.byTenant[t], j), append(b.named, t)
		}
		if len(r.Tenants) == 0 {
			b.ofAll = append(b.ofAll, j)
		}
	}
	return b
}

// lower lowers a tenant's safe point to the oldest of its holds that lies above the timestamp yielded.
func (b backups) lower(safe proto.Timestamp, t uint32, yielded uint64) proto.Timestamp {
	for _, j := range slices.Concat(b.ofAll, b.byTenant[t]) {
		next, failed := j.failedAt[t]
		if !failed {
			next = j.At
		}
		for _, at := range []uint64{next, j.RunAt} {
			if at > yielded {
				safe = min(safe, proto.Timestamp(at))
			}
		}
	}
	return safe
}

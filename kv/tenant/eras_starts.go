package tenant

import (
	"context"
	"slices"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A start cannot rewrite the records of all tenants. So a stored record lacks the starts of the cluster that serves it. They
// are added to each copy of the record, and stored only when the tenant changes sides or begins an era.

const (
	// oracleKey is the key under which package placement stores the OracleRecord.
	oracleKey = "oracle"
	// startBytes is the stored size of one start.
	startBytes = 20
)

// Starts returns the cluster's starts. There are none before the gate version.Guarantees.
func (r *Registry) Starts(ctx context.Context) (starts.List, error) {
	oracle := new(internalpb.OracleRecord)
	_, err := getRecord(ctx, r.cfg.KV, oracleKey, oracle)
	return oracle.Starts, err
}

// AddStarts completes the eras of a record that was read from the registry.
func (r *Registry) AddStarts(ctx context.Context, record *internalpb.TenantRecord) error {
	cluster, err := r.Starts(ctx)
	if err == nil && !Elsewhere(record.PairRole) {
		addStarts(record, cluster, 0)
	}
	return err
}

// WithStarts is ByID and AddStarts.
func (r *Registry) WithStarts(ctx context.Context, t proto.TenantID) (*internalpb.TenantRecord, error) {
	record, err := r.ByID(ctx, t)
	if err != nil {
		return nil, err
	}
	return record, r.AddStarts(ctx, record)
}

// addStarts adds a cluster's starts to the newest era. The tenant's timestamps up to since are from elsewhere.
func addStarts(record *internalpb.TenantRecord, cluster starts.List, since uint64) {
	if len(cluster) == 0 {
		return
	}
	eras := slices.Clone(ErasOf(record))
	for i, era := range eras {
		eras[i] = pb.CloneOf(era)
	}
	own, left := eras[len(eras)-1], starts.Max
	own.Starts = starts.List(own.Starts).Continue(cluster, max(since, own.After))
	if at := record.Origin.GetAt(); own.Branch == 0 && at < own.After {
		own.CopiedAt = at
	}
	for _, era := range slices.Backward(eras[:len(eras)-1]) {
		era.Starts = starts.List(era.Starts).Newest(left)
		left = max(0, left-len(era.Starts))
	}
	record.Eras = eras
}

// addStartsOfRole records which cluster's timestamps a tenant has on either side of a change of its role.
func addStartsOfRole(record *internalpb.TenantRecord, cluster starts.List, from, to *internalpb.PairRecord) {
	switch {
	case !Elsewhere(from.Role) && Elsewhere(to.Role):
		addStarts(record, cluster, 0)
	case Elsewhere(from.Role) && to.Role == primary:
		if last := cluster.Last(); last != nil && from.Step == internalpb.PairRecord_OPENING {
			// If this cluster's time is ahead, it has handed out timestamps after to.At while the peer still served. An erasure
			// with one of them need not follow the peer's writes, so the tenant's period here begins only when it opens.
			cluster = starts.List{{Id: starts.Forgotten}, {Id: last.Id, After: max(last.After, to.Since)}}
		} else if from.Role == standby && len(cluster) > 0 && cluster[0].After > to.At {
			// The time until this cluster's first start would count for the peer, whose writes in it have not arrived.
			cluster = append(starts.List{{Id: cluster[0].Id, After: to.At}}, cluster[1:]...)
		}
		addStarts(record, cluster, to.At)
	}
}

// SharedUntil limits the timestamp of an erasure in another copy, which has the eras source. Both must include their starts.
//
// Disk images can give one era two histories, whose clocks say nothing about each other. So the erasure does not reach past the
// first start that only the tenant with the eras e has.
func (e Eras) SharedUntil(ts uint64, source Eras) uint64 {
	theirs := source.at(ts)
	i := slices.IndexFunc(e, func(own *vipkvpb.Era) bool {
		return theirs != nil && own.Domain == theirs.Domain && own.Branch == theirs.Branch
	})
	if i < 0 {
		return ts
	}
	until := ts
	for _, own := range slices.Backward(e[i].Starts) {
		if own.Id != starts.Forgotten && slices.ContainsFunc(theirs.Starts, func(s *vipkvpb.ClusterStart) bool { return s.Id == own.Id }) {
			return until
		}
		until = min(ts, own.After+1)
	}
	return ts // without a common start, the other copy may just have forgotten these
}

package tenant

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ReservationsKey holds the ReservationsRecord, from which the placement driver learns all reservations with one read.
const ReservationsKey = "reservations"

// reservationsMax bounds the tenants with a reservation, and so the record to about 70 KiB.
const reservationsMax = 5000

// CapacityCheck returns an error unless a tenant's nodes can carry a reserved rate, besides the stored reservations of others.
type CapacityCheck func(ctx context.Context, tenant uint32, unitsPerSecond uint64) error

// admitReservation checks a tenant's next quota. Two reservations that each fit may not fit together, so a higher one
// must be committed with the returned conditions.
func (r *Registry) admitReservation(
	ctx context.Context, record *internalpb.TenantRecord, next *vipkvpb.Quota, fits CapacityCheck,
) ([]Condition, error) {
	old, units := record.Quota.GetReservedUnitsPerSecond(), next.ReservedUnitsPerSecond
	if limit := cmp.Or(next.UnitsPerSecond, unitsPerSecondMax); units > limit {
		return nil, rpcerr.Invalid("reserved_units_per_second", fmt.Sprintf("is %d, which exceeds the limit of %d units a second", units, limit))
	}
	if units <= old {
		return nil, nil
	}
	if err := cmp.Or(r.cfg.ClusterVersion.Require(version.Guarantees, "a reservation"), CheckServedHere(record)); err != nil {
		return nil, err
	}
	all := new(internalpb.ReservationsRecord)
	stored, err := getRecord(ctx, r.cfg.KV, ReservationsKey, all)
	if err != nil {
		return nil, err
	}
	if old == 0 && len(all.UnitsPerSecond) >= reservationsMax {
		return nil, status.Errorf(codes.FailedPrecondition, "%d tenants have a reservation, which is the limit", reservationsMax)
	}
	return []Condition{{ReservationsKey, stored}}, fits(ctx, record.Id, units)
}

// reservationsKV is a SystemKV that keeps the ReservationsRecord equal to the tenants' records. Replacements, deletions and
// the copies of a standby all change reservations, so it looks at every Commit.
type reservationsKV struct{ SystemKV }

// Commit implements SystemKV.
func (r reservationsKV) Commit(ctx context.Context, conditions []Condition, mutations []Mutation) error {
	written, err := reservationsIn(conditions, mutations)
	if err != nil {
		return err
	}
	if len(written) == 0 {
		return r.SystemKV.Commit(ctx, conditions, mutations)
	}
	for range changeAttempts {
		old, next := new(internalpb.ReservationsRecord), map[uint32]uint64{}
		stored, err := getRecord(ctx, r.SystemKV, ReservationsKey, old)
		if err != nil {
			return err
		}
		maps.Copy(next, old.UnitsPerSecond)
		maps.Copy(next, written)
		maps.DeleteFunc(next, func(_ uint32, units uint64) bool { return units == 0 })
		if maps.Equal(next, old.UnitsPerSecond) {
			return r.SystemKV.Commit(ctx, conditions, mutations)
		}
		w := writes{conditions: slices.Clip(conditions), mutations: slices.Clip(mutations)}
		w.put(ReservationsKey, &internalpb.ReservationsRecord{UnitsPerSecond: next})
		if !slices.ContainsFunc(conditions, func(c Condition) bool { return c.Key == ReservationsKey }) {
			w.require(ReservationsKey, stored)
		}
		err = w.commit(ctx, r.SystemKV)
		if index, failed := failedCondition(err); !failed || index != len(conditions) {
			return err
		}
	}
	return rpcerr.Throttled("too many reservations change at the same time", time.Second)
}

// reservationsIn returns the reserved rate of each tenant whose record a Commit writes or deletes. It leaves out new tenants
// without a reservation.
func reservationsIn(conditions []Condition, mutations []Mutation) (map[uint32]uint64, error) {
	written := map[uint32]uint64{}
	for _, m := range mutations {
		digits, isRecord := strings.CutPrefix(m.Key, idPrefix)
		if !isRecord {
			continue
		}
		record := new(internalpb.TenantRecord)
		t, err := parseID(digits)
		if err = cmp.Or(err, unmarshal(Item{Key: m.Key, Value: m.Value}, record)); err != nil {
			return nil, err
		}
		units := record.Quota.GetReservedUnitsPerSecond()
		if record.Phase == deleting {
			units = 0
		}
		if units > 0 || !slices.Contains(conditions, Condition{Key: m.Key}) {
			written[uint32(t)] = units
		}
	}
	return written, nil
}

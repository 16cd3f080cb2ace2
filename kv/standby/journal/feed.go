package journal

import (
	"context"
	"fmt"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// trimmedKey is the system tenant's key of the internalpb.StandbyPositions that the other cluster has confirmed as applied.
const trimmedKey = "standby/trimmed"

// Feed is a Journal as the other cluster sees it. It records how far that has trimmed, so a standby that was rolled back cannot
// skip entries.
type Feed struct {
	*Journal
	KV tenant.SystemKV
}

// Round is Journal.Round, but the journal is gone for a tenant whose position lies before an earlier Trim. Such a failure has a reason.
func (f Feed) Round(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error) {
	round, err := f.Journal.Round(ctx, req)
	if err != nil {
		return nil, err
	}
	trimmed, _, err := f.trimmed(ctx) // after the read, so it covers each deletion that the read has met
	if err != nil {
		return nil, err
	}
	var failures []*internalpb.JournalFailure
	for _, t := range req.Tenants {
		if t.At < trimmed[t.Id] && f.refusal(t, true) == nil {
			failures = append(failures, &internalpb.JournalFailure{Tenant: t.Id, Gone: true, Reason: "the next entries are trimmed"})
		}
	}
	LeaveOut(round, failures)
	return round, nil
}

// Trim stores the positions, and then deletes the entries up to them.
func (f Feed) Trim(ctx context.Context, req *internalpb.JournalTrimRequest) (*internalpb.JournalTrimResponse, error) {
	trimmed, version, err := f.trimmed(ctx)
	if err == nil {
		err = f.cfg.Fences.Learn(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range req.Tenants {
		trimmed[t.Id] = max(trimmed[t.Id], t.At)
	}
	together := map[uint64][]uint32{}
	for _, t := range slices.Sorted(maps.Keys(trimmed)) {
		if f.cfg.Fences.Pairing(proto.TenantID(t)).Journal != 0 { // a later journal begins above the position
			together[trimmed[t]] = append(together[trimmed[t]], t)
		}
	}
	var record internalpb.StandbyPositions
	for _, at := range slices.Sorted(maps.Keys(together)) {
		record.Positions = append(record.Positions, &internalpb.StandbyPosition{Tenants: together[at], Applied: at})
	}
	value, err := gproto.Marshal(&record)
	if err == nil {
		err = f.KV.Commit(ctx, []tenant.Condition{{Key: trimmedKey, Version: version}}, []tenant.Mutation{{Key: trimmedKey, Value: value}})
	}
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", trimmedKey, err)
	}
	return f.Journal.Trim(ctx, req)
}

// trimmed returns the timestamp up to which each tenant's entries may be deleted, and the version of the record.
func (f Feed) trimmed(ctx context.Context) (map[uint32]uint64, uint64, error) {
	var record internalpb.StandbyPositions
	value, version, _, err := f.KV.Get(ctx, trimmedKey)
	if err == nil {
		err = gproto.Unmarshal(value, &record)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", trimmedKey, err)
	}
	trimmed := map[uint32]uint64{}
	for _, p := range record.Positions {
		for _, t := range p.Tenants {
			trimmed[t] = p.Applied
		}
	}
	return trimmed, version, nil
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// usageSettles is how long after the end of a day nodes may still write its usage, as after an outage.
const usageSettles = 6 * time.Hour

// storeClusterRecords adds the clients' authority, the operators' credentials and the usage to the run. Only a failure
// of the archive ends the run: the tenants' data must not wait for these records.
func (r *run) storeClusterRecords(ctx context.Context) error {
	if !r.clusterRecords {
		return nil
	}
	resp, err := r.cfg.Admin.ReadClusterRecords(ctx, &vipkvpb.ReadClusterRecordsRequest{})
	if err != nil {
		r.recordsErr = fmt.Errorf("the tenants are backed up, but not the certificate authority and the operators' credentials: %w", err)
		return ctx.Err()
	}
	generation := fnv.New64a()
	_, _ = fmt.Fprint(generation, resp.Generation, r.cfg.Tenants) // a hash does not fail
	records := &archive.ClusterRecords{Sealed: resp.Sealed, Generation: generation.Sum64()}
	if err := r.addUsage(ctx, records); err != nil {
		records.Partial, r.recordsErr = true, fmt.Errorf("the tenants are backed up, but not all usage: %w", err)
	}
	return r.writer.StoreClusterRecords(ctx, records)
}

// addUsage stores the past days that the archive lacks, and what has changed of the later days.
func (r *run) addUsage(ctx context.Context, records *archive.ClusterRecords) error {
	stored, err := r.cfg.Archive.StoredUsage(ctx, records.Generation)
	if err != nil {
		return err
	}
	open, err := r.cfg.Archive.OpenUsageOf(ctx, r.last, records.Generation)
	if err != nil {
		return err
	}
	unsettled := uint32((r.result.To.Physical() - usageSettles.Milliseconds()) / (24 * time.Hour).Milliseconds())
	for day := uint32(1); day != 0; {
		if stored(day) {
			records.Days, day = append(records.Days, day), day+1
			continue
		}
		pages, next, err := r.readUsage(ctx, day)
		if err != nil {
			return err
		}
		if day >= unsettled {
			if err := r.addOpenDay(ctx, records, day, pages, open[day]); err != nil {
				return err
			}
		} else if len(pages) > 0 || len(r.cfg.Tenants) > 0 && day > 1 { // a day of other tenants is not searched again
			if err := r.cfg.Archive.StoreUsage(ctx, records.Generation, day, sealedOf(pages)); err != nil {
				return err
			}
			records.Days = append(records.Days, day)
		}
		day = next
	}
	return nil
}

// addOpenDay adds a day whose usage may still change. The run holds the pages itself if the cluster gives them no versions, as
// before the gate Corrections, or if the destination lets no object be replaced.
func (r *run) addOpenDay(ctx context.Context, records *archive.ClusterRecords, day uint32, pages []archive.UsagePage, stored []uint64) error {
	if len(pages) > 0 && !slices.ContainsFunc(pages, func(p archive.UsagePage) bool { return p.Version == 0 }) {
		if err := r.cfg.Archive.StoreOpenUsage(ctx, records, day, pages, stored); !errors.Is(err, store.ErrRefused) {
			return err
		}
	}
	records.Usage = append(records.Usage, sealedOf(pages)...)
	return nil
}

func sealedOf(pages []archive.UsagePage) (sealed [][]byte) {
	for _, p := range pages {
		sealed = append(sealed, p.Sealed)
	}
	return sealed
}

// readUsage returns the sealed pages of a day, and the next day with usage, or 0.
func (r *run) readUsage(ctx context.Context, day uint32) (pages []archive.UsagePage, next uint32, err error) {
	for req := (&vipkvpb.ReadClusterRecordsRequest{UsageDay: day, Tenants: r.cfg.Tenants}); ; {
		resp, err := r.cfg.Admin.ReadClusterRecords(ctx, req)
		if err != nil {
			return nil, 0, err
		}
		if len(resp.Sealed) > 0 {
			pages = append(pages, archive.UsagePage{Sealed: resp.Sealed, Version: resp.Generation})
		}
		if req.Cursor = resp.Cursor; len(req.Cursor) == 0 {
			return pages, resp.NextDay, nil
		}
	}
}

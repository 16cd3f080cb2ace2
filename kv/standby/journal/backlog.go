package journal

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A journal is full when its oldest entry has ageMax, or when all journals take diskShareMax of a disk. A journal whose entries
// are younger than ageFollowed is being trimmed, and is not the cause of that.
const (
	ageMax       = 24 * time.Hour
	diskShareMax = 0.1
	ageFollowed  = time.Minute
)

// Backlog describes the entries that standbys have not confirmed yet.
type Backlog struct {
	// Oldest has the timestamp of the oldest entry of each tenant that has any.
	Oldest map[proto.TenantID]proto.Timestamp
	// DiskShare is the highest part of a disk that journals take, among the leaders of the ranges with entries, and the stores of
	// CountStores. Only the leaders' answers cover nodes of 0.7.0.
	DiskShare float64
}

// CountStores raises DiskShare to what the live stores have reported. A follower holds the same journal, perhaps on a smaller disk.
//
// The ranges do without a store that is the only one below its reserve, and send it neither entries nor trims. A drop would free
// nothing there, and its share would end each later journal too. So it does not count.
func (b *Backlog) CountStores(stores []*internalpb.StoreStatus) {
	var low []float64
	for _, s := range stores {
		if live := s.State == vipkvpb.NodeState_NODE_STATE_LIVE; live && s.LowDisk {
			low = append(low, s.JournalShare)
		} else if live {
			b.DiskShare = max(b.DiskShare, s.JournalShare)
		}
	}
	if len(low) > 1 {
		b.DiskShare = max(b.DiskShare, slices.Max(low))
	}
}

// Backlog measures the journals of tenants. After an error, the result covers the ranges that have answered.
func (j *Journal) Backlog(ctx context.Context, ids []proto.TenantID) (Backlog, error) {
	var mu sync.Mutex
	b := Backlog{Oldest: map[proto.TenantID]proto.Timestamp{}}
	failed := j.eachRange(ctx, At(ids, 0), func(p part) error {
		resp, err := j.ask(ctx, p, &internalpb.RangeJournalRequest{Op: internalpb.RangeJournalRequest_OLDEST, To: uint64(keys.NewestVersion)})
		mu.Lock()
		defer mu.Unlock()
		for _, e := range resp.GetRound().GetEntries() {
			t, at := proto.TenantID(e.Tenant), proto.Timestamp(e.At)
			b.Oldest[t], b.DiskShare = min(cmp.Or(b.Oldest[t], at), at), max(b.DiskShare, resp.DiskShare)
		}
		return err
	})
	return b, failed.Err()
}

// Full returns the tenants whose journals must be dropped, in the order of their ids.
func (b Backlog) Full(now proto.Timestamp) (full []proto.TenantID) {
	limit := ageMax
	if b.DiskShare > diskShareMax {
		limit = ageFollowed
	}
	for t, oldest := range b.Oldest {
		if now.Physical()-oldest.Physical() > limit.Milliseconds() {
			full = append(full, t)
		}
	}
	slices.Sort(full)
	return full
}

// Drop deletes the entries of tenants whose stored pairings have no journal.
func (j *Journal) Drop(ctx context.Context, ids []proto.TenantID) error {
	if err := j.Confirm(ctx, ids); err != nil {
		return err
	}
	now, err := j.Now(ctx)
	if err == nil {
		err = j.cfg.Fences.Learn(ctx) // a journal that begins after this needs no entry up to now
	}
	if err != nil {
		return err
	}
	for _, t := range ids {
		if j.cfg.Fences.Pairing(t).Journal != 0 {
			return fmt.Errorf("the journal of tenant %d cannot be dropped, because it is in use", t)
		}
	}
	_, err = j.Trim(ctx, &internalpb.JournalTrimRequest{Tenants: At(ids, now)})
	return err
}

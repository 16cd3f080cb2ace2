package archive

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// The usage of a day changes until some hours after its end, and the day is open until then. A copy in each run would store
// the same hours hundreds of times. So runs share one object for each page of an open day, and replace it when it changes.
// Totals only grow, so a newer page serves each run that refers to an older one.

const openUsageFolder = "usage-open/"

// 0.6.0 does not know these objects, and would take an open day for damage. So the stored list of days then ends with guardDay,
// whose empty object has a format that makes it ask for a newer program. Its jobs and its Prune never read that object.
const (
	guardDay    = 0
	guardFormat = 8
)

// openUsagePattern matches these objects, and what a killed process leaves of one.
var openUsagePattern = regexp.MustCompile(`^usage-open/\.?[0-9a-f]{16}-\d+-\d+(-\d+)?$`)

func openUsagePrefix(generation uint64, day uint32) string {
	return fmt.Sprintf("%s%016x-%d-", openUsageFolder, generation, day)
}

// UsagePage is a sealed part of a day's usage.
type UsagePage struct {
	Sealed []byte `json:"sealed"`
	// Version changes with the page's records. It is 0 if the cluster does not tell.
	Version uint64 `json:"-"`
	Last    bool   `json:"last,omitempty"` // set by StoreOpenUsage
}

// OpenUsageOf returns ClusterRecords.Open of an earlier run. It is nil if the run is gone, or has another generation.
func (a *Archive) OpenUsageOf(ctx context.Context, run proto.Timestamp, generation uint64) (map[uint32][]uint64, error) {
	var records ClusterRecords
	if err := a.getJSON(ctx, folder{to: run}.clusterRecords(), &records); unusable(err) {
		return nil, nil
	} else if err != nil || records.Generation != generation {
		return nil, err
	}
	return records.Open, nil
}

// StoreOpenUsage adds an open day to the records. It stores the pages that are missing, or differ from the versions in stored.
func (a *Archive) StoreOpenUsage(ctx context.Context, records *ClusterRecords, day uint32, pages []UsagePage, stored []uint64) error {
	prefix, exists := openUsagePrefix(records.Generation, day), map[string]bool{}
	for o, err := range a.store.List(ctx, prefix, nil) {
		if err != nil {
			return err
		}
		exists[o.Name] = true
	}
	versions := make([]uint64, len(pages))
	// New records push others to later pages. In this order, a crash between two pages loses none of them.
	for i, page := range slices.Backward(pages) {
		name := fmt.Sprint(prefix, i)
		versions[i], page.Last = page.Version, i == len(pages)-1
		if exists[name] && i < len(stored) && stored[i] == page.Version && page.Last == (i == len(stored)-1) {
			continue
		}
		if err := a.putJSON(ctx, name, page); err != nil {
			return err
		}
	}
	if records.Open == nil {
		records.Open = map[uint32][]uint64{}
	}
	records.Days, records.Open[day] = append(records.Days, day), versions
	return nil
}

// guardOpenUsage returns the records as a run stores them.
func (a *Archive) guardOpenUsage(ctx context.Context, records ClusterRecords) (*ClusterRecords, error) {
	if len(records.Open) == 0 || slices.Contains(records.Days, guardDay) {
		return &records, nil
	}
	records.Days = append(slices.Clip(records.Days), guardDay)
	return &records, a.putOnce(ctx, usageName(records.Generation, guardDay), header(guardFormat, nil))
}

// openUsage returns the pages of an open day. With an error, it returns those before the one that it cannot read.
func (a *Archive) openUsage(ctx context.Context, generation uint64, day uint32) (pages [][]byte, err error) {
	for page := (UsagePage{}); !page.Last; pages = append(pages, page.Sealed) {
		name := fmt.Sprint(openUsagePrefix(generation, day), len(pages))
		page = UsagePage{}
		if err := a.getJSON(ctx, name, &page); err != nil {
			return pages, err
		} else if len(page.Sealed) == 0 { // closeUsage has emptied it
			return pages, a.wrap(name, store.ErrMissing)
		}
	}
	return pages, nil
}

// Usage returns the sealed pages of one of ClusterRecords.Days. With an error, it may return some of them.
func (a *Archive) Usage(ctx context.Context, generation uint64, day uint32) (pages [][]byte, err error) {
	// The open pages come first, because a job may close the day meanwhile.
	open, openErr := a.openUsage(ctx, generation, day)
	err = a.getJSON(ctx, usageName(generation, day), &pages)
	if wasOpen := len(open) > 0 || !errors.Is(openErr, store.ErrMissing); wasOpen && errors.Is(err, store.ErrMissing) {
		return open, openErr
	}
	return pages, err
}

// closeUsage deletes the pages of a day whose own object is stored. A job without the permission to delete empties them.
func (a *Archive) closeUsage(ctx context.Context, generation uint64, day uint32) error {
	var names []string
	for o, err := range a.store.List(ctx, openUsagePrefix(generation, day), nil) {
		if err != nil {
			return err
		}
		names = append(names, o.Name)
	}
	for _, name := range names {
		err := a.store.Delete(ctx, name)
		if err != nil { // also if the job may not list the versions that it would delete
			err = a.putJSON(ctx, name, UsagePage{})
		}
		if err != nil && !errors.Is(err, store.ErrRefused) { // Prune deletes it when its lock has ended
			return err
		}
	}
	return nil
}

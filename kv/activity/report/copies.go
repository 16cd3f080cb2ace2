package report

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The rows of days travel with backups, so that the proof of a service level outlives its cluster. They describe another cluster,
// so they are stored apart from this one's, and only a tenant with copied rows of its own uses them.

const (
	copiedFolder = "report/copied/"
	// lateKey is written in the system range after a day was added up too late for the backups that take it; see Copier.ReadDay.
	lateKey = "report-late"
	// A page of ReadDay ends after pageBytesMax bytes or pageSeeksMax scans.
	pageBytesMax, pageSeeksMax = 512 << 10, 2000
)

func copiedKey(account string, day int64) string {
	return fmt.Sprintf("%s%s/%06d", copiedFolder, account, day)
}

// Copier reads and loads the days of reports for backups. It implements clusterrecords.Reports, and is safe for concurrent use.
type Copier struct{ cfg Config }

// NewCopier returns a Copier.
func NewCopier(cfg Config) *Copier { return &Copier{cfg} }

// Generation changes when a day has appeared more than a day after its end.
func (c *Copier) Generation(ctx context.Context) (uint64, error) {
	_, version, _, err := c.cfg.System.Get(ctx, lateKey)
	return version, err
}

// ReadDay returns a page of a day's rows, with those that this cluster has loaded. names selects tenants; empty: all. The day has no
// rows until it is added up.
func (c *Copier) ReadDay(ctx context.Context, day uint32, names []string, cursor []byte) (p usage.DayPage, err error) {
	next, end := copiedFolder, tenant.PrefixSpan(daysFolder).End
	if len(cursor) > 0 {
		if next = string(cursor); next < copiedFolder || next >= end {
			return p, rpcerr.Invalid("cursor", "does not belong to the reports")
		}
	}
	key := dayKey(clusterAccount, int64(day))
	summed, err := firstItem(ctx, c.cfg.Store, key, key+"\x00")
	if err != nil {
		return p, err
	} else if summed == nil { // the day's own rows may be incomplete (I5)
		end = daysFolder
	}
	outage, err := firstItem(ctx, c.cfg.Store, partialPrefix(int64(day)*slotsPerDay), partialPrefix(int64(day+1)*slotsPerDay))
	if err != nil {
		return p, err
	}
	wanted, versions, size := selectionOf(names), fnv.New64a(), 0
	for seeks := 0; next < end; seeks++ {
		if size >= pageBytesMax || seeks == pageSeeksMax {
			p.Cursor = []byte(next)
			return p, nil
		}
		var row storedRow
		var item *vipkvpb.Item
		if row, item, next, err = c.seek(ctx, next, end, int64(day), wanted); err != nil {
			return p, err
		}
		switch spares := outage != nil && summed != nil && row.account != clusterAccount; {
		case item != nil && row.key == key:
			item.Value, err = c.withStart(ctx, row)
		case item != nil && spares && strings.HasPrefix(row.key, daysFolder):
			item.Value, err = c.withSpared(ctx, row)
		case spares && (next == dayKey(row.account, int64(day)) || next == copiedKey(row.account, int64(day))): // an earlier row
			item, err = c.idleDay(ctx, row.account, int64(day), summed)
		}
		if err != nil {
			return p, err
		} else if item == nil {
			continue
		}
		_, _ = fmt.Fprintln(versions, item.Version) // a hash does not fail
		p.Items = append(p.Items, &vipkvpb.Item{Key: []byte(copiedKey(row.account, int64(day))), Value: item.Value, ExpiresMs: item.ExpiresMs})
		p.Version, size = versions.Sum64(), size+len(item.Value)
	}
	return p, nil
}

// selectionOf returns the sorted beginnings of the accounts of some tenants and of the cluster, or nil for all accounts.
func selectionOf(names []string) (prefixes []string) {
	if len(names) == 0 {
		return nil
	}
	for _, name := range slices.Concat(names, []string{clusterName}) {
		prefixes = append(prefixes, name+"/")
	}
	slices.Sort(prefixes)
	return prefixes
}

// seek looks at the first row from start on. item is nil unless that row is a wanted one of the day. next is the next key that may be.
func (c *Copier) seek(ctx context.Context, start, end string, day int64, wanted []string) (row storedRow, item *vipkvpb.Item, next string, err error) {
	if item, err = firstItem(ctx, c.cfg.Store, start, end); item == nil {
		return row, nil, end, err
	}
	if row, err = decodeRow(item); err != nil {
		return row, nil, end, err
	}
	folder := daysFolder
	if strings.HasPrefix(row.key, copiedFolder) {
		folder = copiedFolder
	}
	name, _, _ := strings.Cut(row.account, "/")
	switch i, found := slices.BinarySearch(wanted, name+"/"); {
	case !found && i < len(wanted): // no account follows the cluster's
		return row, nil, folder + wanted[i], nil
	case row.number < day:
		return row, nil, fmt.Sprintf("%s%s/%06d", folder, row.account, day), nil
	case row.number > day:
		item = nil
	}
	return row, item, tenant.PrefixSpan(folder + row.account + "/").End, nil
}

// withSpared encodes a tenant's row with its idle slots in the outages of other tenants. Those outages name ids, which mean nothing
// in another cluster.
func (c *Copier) withSpared(ctx context.Context, row storedRow) ([]byte, error) {
	name, _, _ := strings.Cut(row.account, "/")
	record, err := c.cfg.Records.Get(ctx, name)
	if _, gone := errors.AsType[*tenant.NotFoundError](err); err != nil && !gone {
		return nil, err
	}
	if err == nil && accountOf(name, tenant.CustomerOf(record)) == row.account {
		spared, own := map[int64]*verdicts{}, verdictsOf(row)
		if err := addSpared(ctx, c.cfg.Store, period{fromMs: row.number * dayMs, toMs: (row.number+1)*dayMs - 1}, idsOf(record), spared); err != nil {
			return nil, err
		}
		for slot := range int64(slotsPerDay) {
			if own.at(slot) == noCalls && spared[row.number].at(slot) == available {
				own.set(slot, idle)
			}
		}
		row.Verdicts = bytes.TrimRight(own[:], "\x00")
	}
	return gproto.Marshal(row.ReportRow)
}

// idleDay is like withSpared for a tenant without calls on a day. It returns nil if the tenant has a row, or was spared no outage.
// The item has the version and the expiry of the cluster's row.
func (c *Copier) idleDay(ctx context.Context, account string, day int64, summed *vipkvpb.Item) (*vipkvpb.Item, error) {
	for _, key := range []string{dayKey(account, day), copiedKey(account, day)} {
		if item, err := firstItem(ctx, c.cfg.Store, key, key+"\x00"); item != nil || err != nil {
			return nil, err
		}
	}
	value, err := c.withSpared(ctx, storedRow{ReportRow: &internalpb.ReportRow{}, account: account, number: day})
	if len(value) == 0 {
		return nil, err
	}
	return &vipkvpb.Item{Value: value, Version: summed.Version, ExpiresMs: summed.ExpiresMs}, err
}

// FirstDayFrom returns the first day with rows that is not before the given one. found is false if there is none.
func (c *Copier) FirstDayFrom(ctx context.Context, day uint32) (first uint32, found bool, err error) {
	for _, keyOf := range []func(string, int64) string{copiedKey, dayKey} {
		item, err := firstItem(ctx, c.cfg.Store, keyOf(clusterAccount, int64(day)), keyOf(clusterAccount, dayMax))
		if err != nil {
			return 0, false, err
		} else if item == nil {
			continue
		}
		row, err := decodeRow(item)
		if err != nil {
			return 0, false, err
		} else if !found || uint32(row.number) < first {
			first, found = uint32(row.number), true
		}
	}
	return first, found, nil
}

// Load stores the items of a page that another cluster's ReadDay has returned. It can be repeated.
func (c *Copier) Load(ctx context.Context, items []*vipkvpb.Item) error {
	var puts []*vipkvpb.Mutation
	nowMs := c.cfg.NowMs()
	for _, item := range slices.Backward(items) { // if that cluster has a row twice, its own comes last and counts
		if row, err := decodeRow(item); err != nil {
			return err
		} else if row.key != copiedKey(row.account, row.number) {
			return fmt.Errorf("the row %q is no copy of a report's day", row.key)
		}
		if item.ExpiresMs > nowMs {
			puts = append(puts, &vipkvpb.Mutation{Key: item.Key, Value: item.Value, TtlMs: item.ExpiresMs - nowMs})
		}
	}
	return c.cfg.Store.Write(ctx, distinct(puts)...)
}

// copiedDays has the copied rows of one account, the oldest first.
type copiedDays []storedRow

func readCopied(ctx context.Context, store usage.Store, account string) (days copiedDays, err error) {
	err = scan(ctx, store, copiedKey(account, 0), copiedKey(account, dayMax), func(row storedRow) error {
		days = append(days, row)
		return nil
	})
	return days, err
}

// beganMs returns the start of the first slot with calls. There must be a day.
func (days copiedDays) beganMs() int64 {
	v := verdictsOf(days[0])
	for slot := range int64(slotsPerDay) {
		if v.at(slot) == available || v.at(slot) == unavailable {
			return days[0].number*dayMs + slot*slotMs
		}
	}
	return days[0].number * dayMs
}

// addTo adds the days in the period for which this cluster has no row of the tenant. The other cluster then says when it was idle.
// recordsFromMs is the time of this cluster's first record.
func (days copiedDays) addTo(ctx context.Context, store usage.Store, own, cluster *sum, recordsFromMs int64) error {
	first, end := own.period.fromMs/dayMs, roundUp(own.period.toMs, dayMs)/dayMs
	earlier, err := readCopied(ctx, store, clusterAccount)
	if err != nil {
		return err
	}
	for _, row := range earlier {
		if !own.summed[row.number] {
			cluster.verdicts[row.number] = verdictsOf(row)
		}
	}
	earlier.markGaps(cluster, recordsFromMs)
	for _, row := range days {
		if first <= row.number && row.number < end && !own.summed[row.number] {
			own.addDay(row)
		}
	}
	return nil
}

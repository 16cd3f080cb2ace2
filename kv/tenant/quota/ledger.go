package quota

import (
	"bytes"

	"github.com/google/btree"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ledger adds up the bytes of each tenant over all ranges, from the reports of their leaders.
type ledger struct {
	ranges *btree.BTreeG[*internalpb.RangeBytes] // by start; they do not overlap
	totals map[proto.TenantID]uint64             // has no zeros
	held   map[proto.TenantID]*heldTotal         // of the tenants for which holds keep something
	// onChange is called after a tenant's total, or what holds keep of it, has changed.
	onChange func(t proto.TenantID, before uint64)

	checked, covered bool // covered is the result of complete, while checked is true
}

func newLedger(onChange func(proto.TenantID, uint64)) *ledger {
	less := func(a, b *internalpb.RangeBytes) bool { return bytes.Compare(a.Start, b.Start) < 0 }
	return &ledger{ranges: btree.NewG(16, less), totals: map[proto.TenantID]uint64{},
		held: map[proto.TenantID]*heldTotal{}, onChange: onChange}
}

// apply enters a report, unless a newer one about its keys is known. It returns false for changes of a range that was
// never reported whole.
func (l *ledger) apply(report *internalpb.RangeBytes) (ok bool) {
	old, found := l.ranges.Get(report)
	if found && old.RangeId == report.RangeId && old.EpochVersion == report.EpochVersion {
		if report.Applied >= old.Applied {
			l.update(old, report)
			old.Applied = report.Applied
		}
		return true
	}
	if !report.Whole {
		return false
	}
	overlapped := l.overlapping(report)
	for _, r := range overlapped {
		if r.EpochVersion > report.EpochVersion {
			return true
		}
	}
	for _, r := range overlapped {
		l.update(r, &internalpb.RangeBytes{Whole: true})
		l.ranges.Delete(r)
	}
	entry := &internalpb.RangeBytes{RangeId: report.RangeId, EpochVersion: report.EpochVersion, Start: report.Start,
		End: report.End, Applied: report.Applied, Tenants: map[uint32]uint64{}, Held: map[uint32]*internalpb.HeldBytes{}}
	l.update(entry, report)
	l.ranges.ReplaceOrInsert(entry)
	l.checked = false
	return true
}

// update changes the tenants of a range. The tenants that a whole report does not name have no bytes.
func (l *ledger) update(r, report *internalpb.RangeBytes) {
	if report.Whole {
		for t := range r.Tenants {
			if _, named := report.Tenants[t]; !named {
				l.set(r, t, 0, nil)
			}
		}
	}
	for t, n := range report.Tenants {
		l.set(r, t, n, report.Held[t])
	}
}

func (l *ledger) set(r *internalpb.RangeBytes, tenant uint32, n uint64, held *internalpb.HeldBytes) {
	t, old := proto.TenantID(tenant), r.Tenants[tenant]
	if n == old && gproto.Equal(held, r.Held[tenant]) {
		return
	}
	l.setHeld(r, tenant, held)
	before := l.totals[t]
	r.Tenants[tenant], l.totals[t] = n, before-old+n
	if n == 0 && held == nil {
		delete(r.Tenants, tenant)
	}
	if l.totals[t] == 0 {
		delete(l.totals, t)
	}
	l.onChange(t, before)
}

func (l *ledger) setHeld(r *internalpb.RangeBytes, tenant uint32, held *internalpb.HeldBytes) {
	t, old := proto.TenantID(tenant), r.Held[tenant]
	if held == nil && old == nil {
		return
	}
	total := l.held[t]
	if total == nil {
		total = &heldTotal{consumersFrom: map[uint64]int{}, backupsFrom: map[uint64]int{}}
		l.held[t] = total
	}
	total.add(old, -1)
	total.add(held, 1)
	if r.Held[tenant] = held; held == nil {
		delete(r.Held, tenant)
	}
	if total.consumers+total.backups == 0 {
		delete(l.held, t)
	}
}

// needed returns the bytes that a tenant would have if the holds of its consumers yielded.
func (l *ledger) needed(t proto.TenantID) uint64 {
	if h := l.held[t]; h != nil {
		return l.totals[t] - min(h.consumers, l.totals[t])
	}
	return l.totals[t]
}

// overlapping returns the ranges that share keys with span.
func (l *ledger) overlapping(span *internalpb.RangeBytes) (found []*internalpb.RangeBytes) {
	l.ranges.DescendLessOrEqual(span, func(r *internalpb.RangeBytes) bool {
		if !bytes.Equal(r.Start, span.Start) && (len(r.End) == 0 || bytes.Compare(r.End, span.Start) > 0) {
			found = append(found, r)
		}
		return false
	})
	l.ranges.AscendGreaterOrEqual(span, func(r *internalpb.RangeBytes) bool {
		if len(span.End) > 0 && bytes.Compare(r.Start, span.End) >= 0 {
			return false
		}
		found = append(found, r)
		return true
	})
	return found
}

// complete reports whether the ranges cover all keys. Otherwise the totals may be too low.
func (l *ledger) complete() bool {
	if !l.checked {
		var next []byte
		l.checked, l.covered = true, false
		l.ranges.Ascend(func(r *internalpb.RangeBytes) bool {
			if !bytes.Equal(r.Start, next) {
				return false
			}
			next, l.covered = r.End, len(r.End) == 0
			return true
		})
	}
	return l.covered
}

package report

import (
	"cmp"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// A slot is unavailable if more than one in failuresOneIn of its attempts has failed.
	failuresOneIn = 20
	outagesMax    = 100
)

// slots has the counts that decide about availability, for each slot of a step. refused has the refusals that shed lacks, and decides
// nothing: a tenant could otherwise make an outage with one burst.
type slots struct{ served, failed, shed, refused, units [slotsPerStep]uint64 }

func (s *slots) addAttempt(i int64, o outcome, units uint64) {
	switch o {
	case served:
		s.served[i]++
		s.units[i] += units
	case failed, diskFull, standbyBehind:
		s.failed[i]++
	case overload, busy:
		s.shed[i]++
		return
	}
	if o.refused() {
		s.refused[i]++
	}
}

// verdict says whether a slot was available. The numbers are stored.
type verdict byte

const (
	noCalls verdict = iota
	available
	unavailable
	idle // only in copied rows; otherwise the cluster's rows say when a tenant was idle
	// unknown takes the place of idle in the cluster's verdicts. It marks the time between two clusters; see markGaps.
	unknown = idle
)

// verdicts has two bits for each slot of a day.
type verdicts [slotsPerDay / 4]byte

// verdictsOf returns those in the row of a day.
func verdictsOf(row storedRow) *verdicts {
	v := &verdicts{}
	copy(v[:], row.Verdicts)
	return v
}

func (v *verdicts) set(slot int64, to verdict) { v[slot%slotsPerDay/4] |= byte(to) << (slot % 4 * 2) }

// at returns noCalls if v is nil.
func (v *verdicts) at(slot int64) verdict {
	if v == nil {
		return noCalls
	}
	return verdict(v[slot%slotsPerDay/4] >> (slot % 4 * 2) & 3)
}

// daySlots adds up the slots of all processes in one day, by step.
type daySlots map[int64]*summedSlots

type summedSlots struct {
	slots
	reserved [slotsPerStep]uint64 // units a second, as the nodes that refused calls knew it
}

func (d daySlots) addRow(row storedRow) {
	s := d[row.number]
	if s == nil {
		s = &summedSlots{}
		d[row.number] = s
	}
	addEach(s.served[:], row.Served)
	addEach(s.failed[:], row.Failed)
	addEach(s.shed[:], row.Shed)
	addEach(s.units[:], row.Units)
	addEach(s.refused[:], row.Refused)
	for _, refusals := range [][]uint64{row.Shed, row.Refused} {
		for i := range min(len(refusals), slotsPerStep) {
			if refusals[i] > 0 {
				s.reserved[i] = max(s.reserved[i], row.ReservedUnitsPerSecond)
			}
		}
	}
}

// judge returns the day's verdicts, and passes the refusals below the reserved rate to belowReserved. A tenant's own flood is no
// outage, so other shed calls count against a slot only if it has served none.
func (d daySlots) judge(belowReserved func(step int64, n uint64)) *verdicts {
	all := &verdicts{}
	for step, s := range d {
		for i := range int64(slotsPerStep) {
			bad, owed := s.failed[i], s.units[i] < s.reserved[i]*(slotMs/1000)
			if owed {
				belowReserved(step, s.shed[i]+s.refused[i])
			}
			if owed || s.served[i] == 0 {
				bad += s.shed[i]
			}
			if bad*failuresOneIn > bad+s.served[i] {
				all.set(step*slotsPerStep+i, unavailable)
			} else if s.served[i] > 0 {
				all.set(step*slotsPerStep+i, available)
			}
		}
	}
	return all
}

// addAvailability enters the times and outages into a report that has its steps. own and cluster have the verdicts by day.
func addAvailability(r *vipkvpb.TenantReport, p period, own, cluster map[int64]*verdicts) {
	var outages outageList
	for day := p.fromMs / dayMs; day*dayMs < p.toMs; day++ {
		ofTenant, ofCluster := own[day], cluster[day]
		for ms := max(p.fromMs, day*dayMs); ms < min(p.toMs, (day+1)*dayMs); ms += slotMs {
			switch step, v := r.Steps[p.index(ms)], ofTenant.at(ms/slotMs); {
			case v == available:
				step.AvailableMs += slotMs
			case v == unavailable:
				step.UnavailableMs += slotMs
				outages.extend(ms)
			case ms < p.createdMs || ms+slotMs > p.nowMs: // the tenant or the records did not exist yet, or the slot has not ended
			case ofCluster.at(ms/slotMs) == unknown:
			case v == idle || ofCluster.at(ms/slotMs) == available:
				step.IdleMs += slotMs
			default:
				step.NoDataMs += slotMs
				outages.extend(ms).NoDataMs += slotMs
			}
		}
	}
	for _, step := range r.Steps {
		r.Total.AvailableMs += step.AvailableMs
		r.Total.UnavailableMs += step.UnavailableMs
		r.Total.NoDataMs += step.NoDataMs
		r.Total.IdleMs += step.IdleMs
		step.Availability = availabilityOf(step)
	}
	outages.keepLongest()
	r.Total.Availability, r.Outages, r.OutageCount = availabilityOf(r.Total), outages.list, outages.count
}

func availabilityOf(s *vipkvpb.ReportStep) *float64 {
	if all := s.AvailableMs + s.UnavailableMs + s.NoDataMs; all > 0 {
		return new(float64(s.AvailableMs) / float64(all))
	}
	return nil
}

// outageList joins consecutive slots to outages, and keeps the longest.
type outageList struct {
	list  []*vipkvpb.ReportOutage
	count uint32
}

// extend adds the slot that begins at ms, and returns its outage.
func (l *outageList) extend(ms int64) *vipkvpb.ReportOutage {
	if n := len(l.list); n == 0 || l.list[n-1].ToMs != ms {
		if n == 10*outagesMax {
			l.keepLongest()
		}
		l.list = append(l.list, &vipkvpb.ReportOutage{FromMs: ms})
		l.count++
	}
	last := l.list[len(l.list)-1]
	last.ToMs = ms + slotMs
	return last
}

func (l *outageList) keepLongest() {
	slices.SortStableFunc(l.list, func(a, b *vipkvpb.ReportOutage) int { return cmp.Compare(b.ToMs-b.FromMs, a.ToMs-a.FromMs) })
	l.list = l.list[:min(len(l.list), outagesMax)]
	slices.SortFunc(l.list, func(a, b *vipkvpb.ReportOutage) int { return cmp.Compare(a.FromMs, b.FromMs) })
}

package tso

import "cmp"

// leadMinUs is the lead below which the calendar joins the cluster's time again.
const leadMinUs = 1000 * usPerMs

// lead returns how far the cluster's time is ahead of the calendar.
func (t *timekeeper) lead(mono int64) int64 { return max(0, t.clock.At(mono)-t.calendar.At(mono)) }

// setCalendar makes the calendar jump in either direction, but not beyond the cluster's time (I10).
func (t *timekeeper) setCalendar(mono, to int64) {
	t.calendar = Clock{baseTime: to, baseMono: mono}
	t.joinCalendar(mono)
}

// joinCalendar ends a small lead. Both clocks then get the same adjustments, and stay equal.
func (t *timekeeper) joinCalendar(mono int64) {
	if t.lead(mono) < leadMinUs {
		t.calendar = t.clock
	}
}

// continueLead takes over the beginning of an earlier oracle's lead. since is 0 if that oracle has not recorded it.
func (t *timekeeper) continueLead(mono, since int64) {
	t.leadSince = cmp.Or(since, t.calendar.At(mono))
}

// noteJump records whether the lead has grown from an earlier value.
func (t *timekeeper) noteJump(mono, leadBefore int64) {
	if t.lead(mono)-leadBefore >= leadMinUs {
		t.leadSince = t.calendar.At(mono)
	}
}

// leadMs returns the lead and the calendar when it last grew, in milliseconds. Both are 0 without a lead.
func (t *timekeeper) leadMs(mono int64) (lead, since int64) {
	if lead = t.lead(mono) / usPerMs; lead == 0 {
		return 0, 0
	}
	return lead, t.leadSince / usPerMs
}

// Date is the cluster's time together with what is known of its error, in milliseconds.
type Date struct {
	Ms      int64 // the cluster's time
	Certain bool  // see Oracle.Time
	LeadMs  int64 // Ms minus the calendar
	// LeadSinceMs is the calendar when the lead last grew, or 0 without a lead.
	LeadSinceMs int64
	// AheadMs is how far Ms is ahead of the clocks of a majority. It is 0 within the skew of correct clocks, and nil if too
	// few have reported.
	AheadMs *int64
}

// Date is Time with the calendar of the same instant.
func (o *Oracle) Date() (d Date, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	t, mono := &o.mu.time, o.mono()
	d = Date{Ms: o.nowLocked(mono), Certain: t.certain}
	d.LeadMs, d.LeadSinceMs = t.leadMs(mono)
	if t.compared {
		d.AheadMs = new(int64)
		if t.ahead > clockSkewMaxUs {
			*d.AheadMs = t.ahead / usPerMs
		}
	}
	_, _, ok = o.mu.core.Serving()
	return d, ok
}

package report

import (
	"cmp"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// period is the time of a report. fromMs and toMs lie between rows, except that toMs may be the end of the present slot.
type period struct {
	fromMs, toMs, stepMs int64
	createdMs, nowMs     int64
	firstStepDay         int64 // earlier days come from a backup, which has no steps
}

func roundUp(ms, unit int64) int64 { return (ms + unit - 1) / unit * unit }

// periodOf widens and cuts the period of a request.
func periodOf(req *vipkvpb.ReportPeriod, createdMs, nowMs, firstStepDay int64) (period, error) {
	p := period{createdMs: min(createdMs, nowMs), nowMs: nowMs, firstStepDay: firstStepDay, toMs: min(cmp.Or(req.GetToMs(), nowMs+1), nowMs+1)}
	year, month, _ := time.UnixMilli(p.toMs - 1).UTC().Date()
	p.fromMs = cmp.Or(req.GetFromMs(), time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	oldestMs := max(nowMs/dayMs-keptDays, 0) * dayMs
	switch {
	case p.fromMs > nowMs:
		return p, rpcerr.Invalid("period", "begins in the future; the cluster's time is "+input.FormatTime(time.UnixMilli(nowMs)))
	case p.toMs <= oldestMs:
		return p, rpcerr.Invalid("period", fmt.Sprintf("lies before the %d days for which reports are kept", keptDays))
	case p.toMs <= p.fromMs:
		return p, rpcerr.Invalid("period", "must end after it begins")
	case p.toMs <= p.createdMs:
		return p, rpcerr.Invalid("period", "ends before the tenant was created, at "+input.FormatTime(time.UnixMilli(createdMs)))
	}
	p.fromMs = max(p.fromMs, p.createdMs, oldestMs)
	p.fromMs -= p.fromMs % p.rowMs(p.fromMs)
	p.toMs = min(roundUp(p.toMs, p.rowMs(p.toMs)), roundUp(nowMs+1, slotMs))
	p.stepMs = cmp.Or(req.GetStepMs(), p.defaultStepMs())
	switch {
	case p.stepMs != stepMs && p.stepMs != hourMs && p.stepMs != dayMs:
		return p, rpcerr.Invalid("step", "must be five minutes, an hour or a day")
	case p.stepMs != dayMs && !p.inWeek(p.fromMs):
		return p, rpcerr.Invalid("step", "must be a day, because the period begins before the last week, or on a day that was restored")
	}
	return p, nil
}

// inWeek reports whether a time still has the rows of its steps.
func (p period) inWeek(ms int64) bool { return ms/dayMs >= max(p.nowMs/dayMs-weekDays, p.firstStepDay) }

// rowMs returns the length of the shortest rows that a time still has.
func (p period) rowMs(ms int64) int64 {
	if p.inWeek(ms) {
		return stepMs
	}
	return dayMs
}

func (p period) defaultStepMs() int64 {
	switch length := p.toMs - p.fromMs; {
	case !p.inWeek(p.fromMs) || length > 2*dayMs:
		return dayMs
	case length > 3*hourMs:
		return hourMs
	}
	return stepMs
}

// index returns the report's step that contains a time.
func (p period) index(ms int64) int { return int(ms/p.stepMs - p.fromMs/p.stepMs) }

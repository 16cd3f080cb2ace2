package report

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// errFound ends a scan early.
var errFound = errors.New("found")

// cutToRecords moves the start of a period to the cluster's first record. The nodes record nothing until an upgrade is finished,
// and that time is no outage. A new cluster's first record may follow its first tenant by seconds, which changes nothing.
func (r *Reader) cutToRecords(ctx context.Context, p period, unwritten map[string]*internalpb.ReportRow) (period, error) {
	beganMs, err := r.firstRecordMs(ctx, p.nowMs, unwritten)
	switch {
	case err != nil:
		return p, fmt.Errorf("find the start of the reports: %w", err)
	case beganMs <= max(p.fromMs, p.createdMs+2*slotMs):
		return p, nil
	case beganMs >= p.toMs:
		return p, rpcerr.Invalid("period", "ends before this cluster began to keep reports, at "+input.FormatTime(time.UnixMilli(beganMs)))
	}
	p.createdMs, p.fromMs = beganMs, beganMs-beganMs%p.rowMs(beganMs)
	return p, nil
}

// firstRecordMs returns the start of the first slot that the cluster's rows have marked, or nowMs if there is none.
func (r *Reader) firstRecordMs(ctx context.Context, nowMs int64, unwritten map[string]*internalpb.ReportRow) (int64, error) {
	today := nowMs / dayMs
	s := newSum(clusterAccount, period{fromMs: max(today-weekDays, 0) * dayMs, toMs: nowMs + 1, stepMs: dayMs, nowMs: nowMs})
	var firstMs int64
	find := func(day int64, v *verdicts) error {
		for slot := range int64(slotsPerDay) {
			if v.at(slot) == available {
				firstMs = day*dayMs + slot*slotMs
				return errFound
			}
		}
		return nil
	}
	err := scan(ctx, r.cfg.Store, dayKey(clusterAccount, 0), dayKey(clusterAccount, today+1), func(row storedRow) error {
		return find(row.number, verdictsOf(row))
	})
	for day := s.period.fromMs / dayMs; day <= today && err == nil; day++ { // no day has been added up yet
		if err = s.loadSteps(ctx, r.cfg.Store, day, unwritten); err == nil {
			err = find(day, s.verdicts[day])
		}
	}
	if errors.Is(err, errFound) {
		return min(firstMs, nowMs), nil
	}
	return nowMs, err
}

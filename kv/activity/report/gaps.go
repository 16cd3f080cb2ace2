package report

import (
	"bytes"
	"context"

	gproto "google.golang.org/protobuf/proto"
)

// A backup lacks the last hours of its cluster, in which that cluster has probably served. So the time from the last copied day to the
// first record of the next cluster is left out of a report. Other time without rows stays an outage.

// markGaps marks the time between clusters as unknown. days has the copied rows of the cluster's account, and recordsFromMs is the
// time of this cluster's first record.
func (days copiedDays) markGaps(cluster *sum, recordsFromMs int64) {
	mark := func(fromMs, toMs int64) {
		for ms := max(fromMs, cluster.period.fromMs); ms < min(toMs, cluster.period.toMs); ms += slotMs {
			if cluster.verdicts[ms/dayMs] == nil {
				cluster.verdicts[ms/dayMs] = &verdicts{}
			}
			cluster.verdicts[ms/dayMs].set(ms/slotMs, unknown)
		}
	}
	for i, row := range days {
		if endMs := (row.number + 1) * dayMs; i == len(days)-1 {
			mark(endMs, recordsFromMs)
		} else if next := days[i+1]; verdictsOf(next).at(0) == unknown {
			mark(endMs, next.number*dayMs)
		}
	}
}

// withStart encodes one of the cluster's own rows. If it is the first, and follows copied days, it begins with unknown slots: those
// before the first record, and at least one. So the next cluster finds this gap too.
func (c *Copier) withStart(ctx context.Context, row storedRow) ([]byte, error) {
	copied, err := firstItem(ctx, c.cfg.Store, copiedKey(clusterAccount, 0), copiedKey(clusterAccount, row.number))
	if err != nil {
		return nil, err
	}
	own, err := firstItem(ctx, c.cfg.Store, dayKey(clusterAccount, 0), row.key)
	if err != nil {
		return nil, err
	}
	if copied != nil && own == nil {
		v := verdictsOf(row)
		for slot := int64(0); slot < slotsPerDay && v.at(slot) == noCalls; slot++ {
			v.set(slot, unknown)
		}
		v.set(0, unknown)
		row.Verdicts = bytes.TrimRight(v[:], "\x00")
	}
	return gproto.Marshal(row.ReportRow)
}

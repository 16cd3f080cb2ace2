package report

import (
	"strings"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTheTimeBeforeAnUpgradeIsNoOutage(t *testing.T) {
	w := newWorld(t)
	w.record.CreatedMs = startMs - 100*dayMs
	w.calls(0, 1, attempt(nil))
	w.pass(2 * slotMs) // an outage of one slot
	check := func(when string, noDataMs int64) {
		t.Helper()
		r := w.read(startMs-20*dayMs, startMs+dayMs)
		if r.Period.FromMs != startMs || r.Total.AvailableMs != slotMs || r.Total.NoDataMs != noDataMs {
			t.Errorf("%s: the period %v has %v", when, r.Period, r.Total)
		}
		_, err := w.reader.Read(t.Context(), "acme", &vipkvpb.ReportPeriod{ToMs: startMs})
		if err == nil || !strings.Contains(err.Error(), "began to keep reports") {
			t.Errorf("%s: the month before: %v", when, err)
		}
	}
	check("in memory", slotMs)
	w.write()
	check("in steps", slotMs)
	w.pass(dayMs + sumAfterMs)
	w.must(w.nodes[0].sumDays(t.Context()))
	w.pass(10 * dayMs)
	check("in days", dayMs-2*slotMs)
}

package member

import (
	"testing"

	"github.com/vipkv/vipkv/txn/fair/shed"
)

func TestOverloadIsReportedOnlyWhileAFullNodeSheds(t *testing.T) {
	const none = -1
	var o overloadReporter
	for _, step := range []struct {
		what      string
		nowMs     int64
		full      bool
		rate      float64
		counts    shed.Counts
		wantAgeMs int64
	}{
		{"a client reports unsent calls to a node with room", 1000, false, 500, shed.Counts{Unsent: 500}, none},
		{"under 1 % is shed", 2000, true, 5, shed.Counts{Unsent: 500, Refused: 5}, none},
		{"it begins", 3000, true, 500, shed.Counts{Unsent: 500, Refused: 900}, 0},
		{"only clients shed", 4000, true, 500, shed.Counts{Unsent: 990, Refused: 900}, 1000},
		{"it pauses", 8000, true, 200, shed.Counts{Unsent: 990, Refused: 900}, 1000},
		{"it has ended, but the rate still fades", 9000, true, 100, shed.Counts{Unsent: 990, Refused: 900}, none},
		{"it begins again", 10_000, true, 500, shed.Counts{Unsent: 990, Refused: 2000}, 0},
	} {
		ageMs := int64(none)
		if report := o.observe(step.nowMs, step.full, &shed.Load{Served: 1000, Shed: step.rate}, step.counts); report != nil {
			ageMs = report.AgeMs
		}
		if ageMs != step.wantAgeMs {
			t.Errorf("%s: the age is %d ms, want %d", step.what, ageMs, step.wantAgeMs)
		}
	}
}

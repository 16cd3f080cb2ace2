package report

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// around is how far the period of a moment reaches to either side.
const around = 15 * time.Minute

// Between returns the period between two times. A zero to means now.
func Between(from, to time.Time) *vipkvpb.ReportPeriod {
	p := &vipkvpb.ReportPeriod{FromMs: max(from.UnixMilli(), 1)} // 0 would select the default
	if !to.IsZero() {
		p.ToMs = max(to.UnixMilli(), 1)
	}
	return p
}

// ParsePeriod returns the period that a text names: a month, a day, or the half hour around a time. A time without a date is
// the last such time before now. All are in UTC, unless a time names its zone.
func ParsePeriod(text string, now time.Time) (*vipkvpb.ReportPeriod, error) {
	if t, err := time.Parse("2006-01", text); err == nil {
		return Between(t, t.AddDate(0, 1, 0)), nil
	}
	if t, err := time.Parse(time.DateOnly, text); err == nil {
		return Between(t, t.AddDate(0, 0, 1)), nil
	}
	for _, layout := range []string{"15:04", "15:04Z07:00", time.TimeOnly} {
		if clock, err := time.Parse(layout, text); err == nil {
			sinceMs := (now.UnixMilli() - clock.UnixMilli()) % dayMs // clock lies in the year 0
			t := now.Add(-time.Duration(sinceMs) * time.Millisecond)
			return Between(t.Add(-around), t.Add(around)), nil
		}
	}
	t, err := input.ParseTimeIn(text, time.UTC)
	if err != nil {
		return nil, fmt.Errorf("%.40q is not a month (2027-01), a day (2027-01-15) or a time (14:03, 2027-01-15T14:03+01:00)", text)
	}
	return Between(t.Add(-around), t.Add(around)), nil
}

// Percent formats an availability. It rounds down, so that no outage shows as 100 %.
func Percent(availability float64) string {
	return strconv.FormatFloat(math.Floor(availability*1e5+1e-6)/1e3, 'f', -1, 64) + " %"
}

// Duration formats a time of a report, such as "2h5m10s".
func Duration(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

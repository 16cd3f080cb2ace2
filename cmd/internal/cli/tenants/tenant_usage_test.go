package tenants

import (
	"testing"
	"time"
)

func TestUsagePeriod(t *testing.T) {
	now := time.Date(2026, 12, 27, 9, 30, 0, 0, time.UTC)
	for f, want := range map[usageFlags]string{
		{}:                                     "2026-12-01 00:00:00 to 0001-01-01 00:00:00",
		{from: "2d"}:                           "2026-12-25 09:30:00 to 0001-01-01 00:00:00",
		{from: "-2d"}:                          "2026-12-25 09:30:00 to 0001-01-01 00:00:00",
		{to: "2026-12-01"}:                     "2026-11-01 00:00:00 to 2026-12-01 00:00:00",
		{from: "2026-12-01T09:00+01:00"}:       "2026-12-01 08:00:00 to 0001-01-01 00:00:00",
		{from: "2026-12-01", to: "2026-12-01"}: "refused",
		{from: "yesterday"}:                    "refused",
	} {
		got := "refused"
		if from, to, err := f.period(now); err == nil {
			got = from.UTC().Format(time.DateTime) + " to " + to.Format(time.DateTime)
		}
		if got != want {
			t.Errorf("%+v: %s, want %s", f, got, want)
		}
	}
}

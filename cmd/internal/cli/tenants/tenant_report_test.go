package tenants

import (
	"strings"
	"testing"
	"time"
)

func TestReportFlagsThatAreRefused(t *testing.T) {
	for flags, want := range map[reportFlags]string{
		{month: "2027-01", at: "14:03"}: "only one", {at: "14:03", from: "1h"}: "only one", {month: "2027-01-15"}: "not a month",
		{at: "noon"}: "--at", {from: "1h", to: "2h"}: "must be after", {step: "0"}: "not a step", {step: "7m"}: "not a step",
	} {
		if _, err := flags.period(time.Now()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", flags, err)
		}
	}
}

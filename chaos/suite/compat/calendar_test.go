package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// sampleLead outlasts the minute after which a sample is opened, and is too short to age its ids and versions.
const sampleLead = 80 * time.Second

// addLead leaves the cluster's time ahead of its calendar.
func addLead(t *testing.T, admin *client.Admin) {
	_, err := admin.AdvanceClock(t.Context(), time.Now().Add(sampleLead))
	must(t, err)
}

// checkLead requires a time that is ahead, and a calendar that is right.
func checkLead(t *testing.T, admin *client.Admin) {
	const slack = 5 * time.Second
	r, err := admin.AdvanceClock(t.Context(), time.Unix(1, 0)) // changes nothing
	must(t, err)
	if r.ToMs-r.CalendarMs < slack.Milliseconds() || time.Since(time.UnixMilli(r.CalendarMs)).Abs() > slack {
		t.Errorf("the lead is lost: %v at %d", r, time.Now().UnixMilli())
	}
}

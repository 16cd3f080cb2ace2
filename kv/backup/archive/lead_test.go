package archive

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// A job runs each hour. The cluster's time jumps after the second run, and is right again before the last.
func TestLeadIsReadFromTheDestinationsDates(t *testing.T) {
	start, c := time.Unix(1.8e9, 0), &Catalog{listing: &listing{folders: map[folder][]store.Object{}}}
	for hour, lead := range []time.Duration{0, 20 * time.Second, 15 * time.Minute, 9 * time.Minute, 3 * time.Minute, 0} {
		stored := start.Add(time.Duration(hour) * time.Hour)
		r := &Run{Cluster: "east", To: proto.MakeTimestamp(stored.Add(lead).UnixMilli(), 0)}
		c.Runs, c.listing.folders[r.folder()] = append(c.Runs, r), []store.Object{{Modified: stored.Add(time.Minute)}, {Modified: stored}}
	}
	for minute, want := range map[time.Duration]time.Duration{30: 0, 90: 18, 150: 12, 250: 2, 280: 0, 1000: 0} {
		at := start.Add(minute * time.Minute)
		if got := c.LeadAt("", at); got.By != want*time.Minute || got.Certain != (want != 0 && minute > 120) {
			t.Errorf("minute %d: got %+v, want %d minutes", minute, got, want)
		}
		if got := c.LeadAt("west", at); got.By != 0 {
			t.Errorf("minute %d: another cluster has the lead %v", minute, got.By)
		}
	}
}

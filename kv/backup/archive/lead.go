package archive

import (
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	// leadMin is the smallest lead that is not put down to an inexact clock of the destination.
	leadMin = time.Minute
	// leadLossDivisor says that a cluster's lead shrinks by a tenth of the elapsed time.
	leadLossDivisor = 10
)

// Lead is how far a cluster's timestamps were ahead of the true time, as they stay after wrong clocks.
type Lead struct {
	Run *Run // that shows it
	By  time.Duration
	// Certain is false if Run is the first to show the lead, which may then have begun after the time in question.
	Certain bool
}

// LeadAt estimates the lead at a true time. By is 0 if the runs show none. An empty cluster stands for all.
//
// A run cannot be stored before its moment, so the destination's dates give a lower bound. A copy with newer dates hides it.
func (c *Catalog) LeadAt(cluster string, at time.Time) Lead {
	var before, after Lead
	passed := map[string]bool{} // the clusters whose first run after the time was seen
	for _, r := range c.Runs {
		if cluster != "" && r.Cluster != cluster || passed[r.Cluster] || r.Edition != 0 { // Prune has stored an edition later
			continue
		}
		stored := c.firstStored(r)
		lead, later := time.UnixMilli(r.To.Physical()).Sub(stored), stored.After(at)
		// A run from before the time may have a later date, if it was copied.
		passed[r.Cluster] = later && r.To >= proto.MakeTimestamp(at.UnixMilli(), 0)
		switch then := lead - at.Sub(stored)/leadLossDivisor; {
		case stored.Unix() <= 0 || min(lead, then) < leadMin:
		case later:
			after = Lead{Run: r, By: then}
		case then > before.By:
			before = Lead{Run: r, By: then, Certain: true}
		}
	}
	if before.By != 0 {
		return before
	}
	return after
}

// firstStored returns the date of a run's oldest object, which is the closest to its moment.
func (c *Catalog) firstStored(r *Run) (first time.Time) {
	for _, o := range c.listing.folders[r.folder()] {
		if first.IsZero() || o.Modified.Before(first) {
			first = o.Modified
		}
	}
	return first
}

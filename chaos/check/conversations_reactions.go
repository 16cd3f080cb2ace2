package check

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// checkReactions checks the reactions to a record on a device that o has synced.
func (r *room) checkReactions(o *history.Op, record history.Message) {
	writes := r.reactions[record.Seq]
	for _, shown := range record.Reactions {
		if !slices.ContainsFunc(writes, func(w *history.Op) bool {
			return w.User == shown.User && w.Arg == shown.Text && w.Invoke <= o.Return && cmp.Or(w.Version, shown.Version) == shown.Version
		}) {
			r.f.report("phantom-reaction", evidence(o), "%s: nobody wrote %+v on record %d", r.name, shown, record.Seq)
		}
	}
	for _, known := range writes {
		if !endedBefore(known, o) {
			continue
		}
		i := slices.IndexFunc(record.Reactions, func(shown history.Reaction) bool { return shown.User == known.User })
		deletes := func(w *history.Op) bool {
			return w.User == known.User && w.Arg == "" && w.Invoke <= o.Return && (w.Version == 0 || w.Version >= known.Version)
		}
		if i >= 0 && record.Reactions[i].Version < known.Version || i < 0 && !slices.ContainsFunc(writes, deletes) {
			r.f.report("stale-reaction", evidence(known, o), "%s: the reaction of %s to record %d is out of date", r.name, known.User, record.Seq)
		}
	}
}

package lifecycle

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
)

// promises is what one destination of backups must be able to restore. It may hold more.
type promises struct {
	windows   map[*tenant][]window // the oldest first
	held      map[*tenant]bool     // the tenant's next run continues its last window
	heldSince map[*tenant]uint64   // the run that began that window
	forgotten map[*tenant]bool
	// waiting has the runs that wait for a full backup. They restore nothing yet, but restores respect what they have recorded.
	waiting map[*tenant]window
}

// window is a recovery window: an interval in which each moment can be restored.
type window struct{ first, last uint64 }

func (w window) has(ts uint64) bool { return w.first <= ts && ts <= w.last }

func newPromises() promises {
	return promises{map[*tenant][]window{}, map[*tenant]bool{}, map[*tenant]uint64{}, map[*tenant]bool{}, map[*tenant]window{}}
}

// recorded returns the intervals whose changes the destination has.
func (p promises) recorded(t *tenant) []window {
	if w, waits := p.waiting[t]; waits {
		return append(slices.Clone(p.windows[t]), w)
	}
	return p.windows[t]
}

// backedUp records a run. A tenant's window grows from run to run, unless its job has released the hold or has left
// the tenant out, or the tenant has taken another's place.
func (p promises) backedUp(tenants []*tenant, to uint64) {
	for _, t := range tenants {
		p.stored(t, to)
	}
	clear(p.held)
	for _, t := range tenants {
		p.held[t] = true
	}
}

// stored records that a run has stored one tenant.
func (p promises) stored(t *tenant, to uint64) {
	if w := p.windows[t]; p.held[t] && t.since <= w[len(w)-1].last {
		w[len(w)-1].last = to
	} else {
		p.windows[t], p.heldSince[t] = append(w, window{to, to}), to
	}
}

// endWaiting records the end of the full backup for which a tenant's runs have waited. held says whether the tenant was held
// until it began.
func (p promises) endWaiting(t *tenant, held bool) {
	p.held[t] = held
	p.stored(t, p.waiting[t].first)
	p.held[t] = true
	p.stored(t, p.waiting[t].last)
	delete(p.waiting, t)
}

// pruned gives up the moments before a timestamp, except for each tenant's newest one.
func (p promises) pruned(before uint64) {
	for t, windows := range p.windows {
		from := min(before, windows[len(windows)-1].last)
		windows = slices.DeleteFunc(windows, func(w window) bool { return w.last < from })
		windows[0].first = max(windows[0].first, from)
		p.windows[t] = windows
	}
}

func (p promises) forget(t *tenant) {
	delete(p.windows, t)
	delete(p.held, t)
	p.forgotten[t] = true
}

// ambiguous reports whether a restore by name must refuse a tenant, because it looks like a drill's copy: it has taken the
// name of a source in a lost cluster, whose backups are newer than the moment that was copied.
func (p promises) ambiguous(t *tenant) bool {
	for u := t.source; u != nil; u = u.source {
		w := p.windows[u]
		if u.lost && len(w) > 0 && w[len(w)-1].last > t.sourceAt && t.hasServed(u.name) {
			return true
		}
	}
	return false
}

// hasServed reports whether the tenant was made with a name, or has taken it by replacing another.
func (t *tenant) hasServed(name string) bool {
	return t.past[0].name == name || slices.Contains(t.taken, name)
}

// succeedsElsewhere reports whether the tenant descends from one of an earlier cluster, and has served under its name.
func (t *tenant) succeedsElsewhere(former *tenant) bool {
	for u := t; u != nil; u = cmp.Or(u.source, u.movedFrom) {
		if u == former {
			return t.losses > former.losses && t.hasServed(former.name)
		}
	}
	return false
}

// forgotHeir reports whether a forgotten tenant among all succeeds t after a moment, by replacements or as its copy in a
// later cluster. A restore of the moment may then be refused.
func (p promises) forgotHeir(t *tenant, at uint64, all []*tenant) bool {
	heirs := []*tenant{t}
	for i := 0; i < len(heirs); i++ {
		replacements := heirs[i].line(at, func(succession) bool { return true })
		for _, u := range all {
			if !slices.Contains(heirs, u) && (slices.Contains(replacements, u) || u.succeedsElsewhere(heirs[i])) {
				heirs = append(heirs, u)
			}
		}
	}
	return slices.ContainsFunc(heirs, func(u *tenant) bool { return p.forgotten[u] })
}

// knowsRedacted reports whether the destination holds the redaction of a record that a tenant had at a moment, in that
// tenant or in a successor that it knows of. A restore of the moment must then leave the body out.
func (p promises) knowsRedacted(t *tenant, at uint64, id recordID) bool {
	return slices.ContainsFunc(p.knownLine(t, at), func(u *tenant) bool {
		return slices.ContainsFunc(p.recorded(u), func(w window) bool {
			redacted := func(st state) bool {
				s, _ := st.stream(id.stream)
				return slices.ContainsFunc(s.readable(), func(r record) bool {
					return r.id(id.stream) == id && r.state == client.RecordRedacted
				})
			}
			hasState := w != p.waiting[u]
			w.first = max(w.first, at)
			return hasState && w.last > at && redacted(u.at(w.first)) || w.has(u.redactions[id]) && redacted(u.at(u.redactions[id]))
		}) && !writersDiffer(t, u, id)
	})
}

// knownLine returns a tenant's line from a moment on, as far as the destination knows of the successions.
func (p promises) knownLine(t *tenant, at uint64) []*tenant {
	return t.line(at, func(next succession) bool {
		return slices.ContainsFunc(p.recorded(next.by), func(w window) bool { return w.last > next.at })
	})
}

// line returns the tenant, those that have replaced it after a timestamp, those that have replaced them later, and so on.
// It follows only the successions for which follow is true.
func (t *tenant) line(after uint64, follow func(succession) bool) []*tenant {
	line := []*tenant{t}
	for _, next := range t.successors {
		if next.at > after && follow(next) {
			line = append(line, next.by.line(next.at, follow)...)
		}
	}
	return line
}

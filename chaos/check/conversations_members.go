package check

import (
	"math"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// span is the time within which something has happened, with the operation that shows it.
type span struct {
	from, to int64
	op       *history.Op
}

// spanOf returns the time within which o took effect, if it did.
func spanOf(o *history.Op) span {
	if o.Type == history.Info {
		return span{o.Invoke, math.MaxInt64, o}
	}
	return span{o.Invoke, o.Return, o}
}

// membership holds the facts about one user in one conversation. Versions order its changes.
type membership struct {
	f    *findings
	room keyID
	user string

	changes   []*memberChange
	sightings []sighting
	cursors   []cursorFact // values that reads returned
	sends     []cursorFact // values that the cursor has reached by a send
	requests  []cursorFact // values that the cursor may have been given
}

func (m *membership) String() string { return m.user + " in " + m.room.String() }

// memberChange is a join or a removal that may have taken effect.
type memberChange struct {
	op      *history.Op
	version uint64 // 0: the outcome is unknown, and no read has shown the change
}

// sighting says whether the user was a member at some moment of its span.
type sighting struct {
	span
	member bool
	view   *history.View // if not nil, the member as it was read
	at     uint64        // if not 0, the timestamp of the moment
}

type cursorFact struct {
	span
	value uint64
}

func (m *membership) check() {
	m.checkSightings()
	for _, c := range m.cursors {
		m.checkCursor(c)
	}
}

// checkSightings looks for the change that explains each sighting.
func (m *membership) checkSightings() {
	var floors series[uint64] // no change below this version is in force from this time on
	for _, c := range m.changes {
		if c.op.Type == history.OK {
			floors.add(c.op.Return, c.version, c.op)
		}
	}
	for _, s := range m.sightings {
		if s.view != nil && m.identify(s) {
			floors.add(s.to, s.view.Version, s.op)
		}
	}
	floors.runningMax()
	joins := slices.Clone(floors)
	for _, s := range m.sightings {
		if version, _ := joins.before(s.from); !s.member && m.isJoin(version) {
			floors.add(s.to, version+1, s.op) // that join was over
		}
	}
	floors.runningMax()
	for _, s := range m.sightings {
		floor, by := floors.before(s.from)
		for _, c := range m.changes {
			if floor < c.version && c.version <= s.at {
				floor, by = c.version, c.op
			}
		}
		switch {
		case !s.member && floor == 0: // before the first change
		case slices.ContainsFunc(m.changes, func(c *memberChange) bool { return c.explains(s, floor) }):
		case s.member:
			m.f.report("not-a-member", evidence(by, s.op), "%s acts or is shown as a member, but no such join was in force", m)
		default:
			m.f.report("lost-member", evidence(by, s.op), "%s is denied or left out, but was a member", m)
		}
	}
}

// identify finds the join whose data s has read, and learns its version. It reports whether there is one.
func (m *membership) identify(s sighting) bool {
	for _, c := range m.changes {
		if c.op.Kind == history.Join && c.op.Arg == s.view.Data && (c.version == 0 || c.version == s.view.Version) {
			c.version = s.view.Version
			return true
		}
	}
	m.f.report("phantom-member", evidence(s.op), "%s: no join wrote %q as version %d", m, s.view.Data, s.view.Version)
	return false
}

func (m *membership) isJoin(version uint64) bool {
	return version != 0 && slices.ContainsFunc(m.changes, func(c *memberChange) bool { return c.version == version && c.op.Kind == history.Join })
}

// explains reports whether s may have seen the effect of c, if no change below the version floor was in force any more.
func (c *memberChange) explains(s sighting, floor uint64) bool {
	switch {
	case (c.op.Kind == history.Join) != s.member, c.op.Invoke > s.to, s.view != nil && s.view.Data != c.op.Arg:
		return false
	case c.version == 0:
		return true
	}
	return c.version >= floor && (s.at == 0 || c.version < s.at)
}

// checkCursor compares a cursor that was read with the earlier ones, and with what was requested. A removal ends a cursor.
func (m *membership) checkCursor(read cursorFact) {
	var removals []span
	for _, c := range m.changes {
		if c.op.Kind == history.Leave {
			removals = append(removals, spanOf(c.op))
		}
	}
	for _, earlier := range slices.Concat(m.cursors, m.sends) {
		mayBeBetween := func(r span) bool { return r.to >= earlier.from && r.from <= read.to }
		if earlier.to < read.from && earlier.value > read.value && !slices.ContainsFunc(removals, mayBeBetween) {
			m.f.report("cursor-went-back", evidence(earlier.op, read.op), "The cursor of %s went back from %d to %d", m, earlier.value, read.value)
			return
		}
	}
	explains := func(request cursorFact) bool {
		between := func(r span) bool { return request.to < r.from && r.to < read.from }
		return request.from <= read.to && request.value >= read.value && !slices.ContainsFunc(removals, between)
	}
	if read.value > 0 && !slices.ContainsFunc(m.requests, explains) {
		m.f.report("phantom-cursor", evidence(read.op), "The cursor of %s is %d, but this member has not read so far", m, read.value)
	}
}

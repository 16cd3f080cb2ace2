package audit

import (
	"net"
	"time"

	"github.com/vipkv/vipkv/proto/act"
)

const (
	tallyMax       = 1 << 16 // tallies of bulk calls and key use; denials are bounded by their allowance
	perCallerMax   = 8       // different denials of one caller that are told apart at a time
	allowanceMax   = 500     // records of denials in a burst
	allowanceEvery = 2 * time.Minute
	// many stands for the act in a record that sums up different acts.
	many = "Many"
)

// subject is what repeats have in common.
type subject struct {
	kind                                                act.Kind
	name, outcome, tenant, credential, role, user, host string
	tenantID                                            uint32
}

func subjectOf(a act.Act) subject {
	host, _, _ := net.SplitHostPort(a.From)
	return subject{a.Kind, a.Name, a.Outcome, a.Tenant, a.Credential, a.Role, a.User, host, uint32(a.TenantID)}
}

// sum returns the record of a subject's repeats.
func (s subject) sum(repeats uint64, since, now time.Time) Record {
	return Record{Time: now, Kind: s.kind, Act: s.name, Outcome: s.outcome, Tenant: s.tenant, TenantID: s.tenantID,
		Credential: s.credential, Role: s.role, From: s.host, Repeats: repeats, Since: since, Details: withUser(nil, s.user)}
}

// caller returns the subject that sums up all denials of the same tenant, operator's role, or unknown host.
func (s subject) caller() subject {
	c := subject{kind: s.kind, name: many, role: s.role, tenantID: s.tenantID}
	if s.role == "" {
		c.host = s.host
	}
	return c
}

// tally counts the repeats of a subject.
type tally struct {
	repeats uint64
	since   time.Time
	window  time.Duration // after which the repeats are recorded; doubles while they go on
}

// counter decides which acts get a record, and counts the others (I4). It is not safe for concurrent use.
type counter struct {
	tallies   map[subject]*tally
	perCaller map[subject]int
	// refilled says when the allowance for denials is full again. Callers with and without a valid credential have one
	// each, so that strangers cannot hide what a known caller tries.
	refilled map[bool]time.Time
}

func newCounter() *counter {
	return &counter{tallies: map[subject]*tally{}, perCaller: map[subject]int{}, refilled: map[bool]time.Time{}}
}

// windows returns the first and the longest time for which repeats are counted.
func windows(kind act.Kind) (first, longest time.Duration) {
	if kind == act.Key {
		return 24 * time.Hour, 24 * time.Hour
	}
	return 10 * time.Second, time.Hour
}

// allow reports whether the subject may have one more record, and charges it.
func (c *counter) allow(s subject, now time.Time) bool {
	if s.kind != act.Denial {
		return true
	}
	at := c.refilled[s.role == ""]
	if at.Before(now) {
		at = now
	}
	if at.Sub(now) >= allowanceMax*allowanceEvery {
		return false
	}
	c.refilled[s.role == ""] = at.Add(allowanceEvery)
	return true
}

// add reports whether the act needs a record of its own. If not, it has been counted.
func (c *counter) add(a act.Act, now time.Time) bool {
	if a.Kind == act.Admin || a.Kind == act.Node {
		return true
	}
	s := subjectOf(a)
	if c.tallies[s] == nil && s.kind == act.Denial && c.perCaller[s.caller()] >= perCallerMax {
		s = s.caller()
	}
	if t := c.tallies[s]; t != nil {
		t.repeats++
		return false
	}
	if s.kind != act.Denial && len(c.tallies) >= tallyMax || !c.allow(s, now) {
		c.overflow(s.kind, 1, now)
		return false
	}
	first, _ := windows(s.kind)
	c.tallies[s] = &tally{since: now, window: first}
	c.perCaller[s.caller()]++
	return true
}

func (c *counter) overflow(kind act.Kind, n uint64, since time.Time) {
	s := subject{kind: kind, name: many}
	if c.tallies[s] == nil {
		c.tallies[s] = &tally{since: since, window: time.Minute}
		c.perCaller[s]++
	}
	c.tallies[s].repeats += n
}

// due returns the sums whose window has ended, or all sums.
func (c *counter) due(now time.Time, all bool) (sums []Record) {
	for s, t := range c.tallies {
		if !all && now.Sub(t.since) < t.window {
			continue
		}
		if t.repeats > 0 && (all || s == subject{kind: s.kind, name: many} || c.allow(s, now)) {
			sums = append(sums, s.sum(t.repeats, t.since, now))
			_, longest := windows(s.kind)
			*t = tally{since: now, window: min(2*t.window, longest)}
			continue
		}
		delete(c.tallies, s)
		if c.perCaller[s.caller()]--; c.perCaller[s.caller()] == 0 {
			delete(c.perCaller, s.caller())
		}
		if t.repeats > 0 {
			c.overflow(s.kind, t.repeats, t.since)
		}
	}
	return sums
}

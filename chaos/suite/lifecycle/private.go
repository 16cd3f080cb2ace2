package lifecycle

import (
	"cmp"
	"math"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has the calls that change members' private states. Each read of a member judges them.

// drawNotify draws whom a record notifies, members or not.
func (s *sequence) drawNotify(r client.Record) *client.Notify {
	if s.oneIn(4) {
		return nil
	}
	some := func() []string { return filter(users(), func(string) bool { return s.oneIn(2) }) }
	n := &client.Notify{Mentioned: some()}
	if r.Root() != 0 {
		n.Followers = some()
	}
	return n
}

func (s *sequence) drawStateChange(st stream) (c client.StateChange) {
	recent := func() uint64 { return max(1, st.last-min(st.last, s.rand.Uint64N(6))) }
	for c.Muted == nil && c.UnreadFrom == nil && c.Hide == nil && c.Data == nil {
		if s.oneIn(3) {
			c.Muted = new(s.oneIn(2))
		}
		if s.oneIn(3) {
			c.UnreadFrom = new(pick(s, 0, recent(), recent(), math.MaxUint64))
		}
		for s.oneIn(3) {
			first := pick(s, recent(), recent(), 1+s.rand.Uint64N(st.last+1))
			c.Hide = append(c.Hide, client.SeqRange{First: first, Last: pick(s, first, first, first+2, math.MaxUint64)})
		}
		if s.oneIn(3) {
			c.Data = []byte(pick(s, "", s.unique("draft")))
		}
	}
	return c
}

func (s *sequence) setState() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	m, isMember := st.members[user]
	c, own, want := s.drawStateChange(st), m.own.clone(), accepted
	if s.oneIn(3) {
		c.IfVersion = new(own.version + pick[uint64](s, 0, 0, 1))
	}
	switch {
	case !isMember:
		want = notMember
	case c.IfVersion != nil && *c.IfVersion != own.version:
		want = conditionFailed
	case slices.ContainsFunc(c.Hide, func(r client.SeqRange) bool { return r.First > st.last }):
		want = streamConflict
	}
	own.muted, own.unreadFrom = *cmp.Or(c.Muted, &own.muted), min(*cmp.Or(c.UnreadFrom, &own.unreadFrom), st.last)
	if c.Data != nil {
		own.data = string(c.Data)
	}
	for _, r := range c.Hide {
		for seq := r.First; seq <= min(r.Last, st.last); seq++ {
			own.hidden[seq] = true
		}
	}
	s.logf("%v %s as %q, hide %v, to become %s", t, name, user, c.Hide, own.describe(st.floor))
	version, err := t.client.SetState(s.ctx, name, user, c)
	if !s.expect(err, want) {
		return false
	}
	s.remember(t)
	own.version, m.own = version, own
	t.setMember(name, user, m)
	s.settle(t, version)
	return true
}

// markThreadRead takes effect if it ends a notice.
func (s *sequence) markThreadRead() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	m, isMember := st.members[user]
	before := m.own.clone().notices
	some := pick(s, before...)
	root, seq := pick(s, some.Root, some.Root, 0), pick(s, some.Seq, math.MaxUint64)
	s.logf("%v %s as %q, thread %d up to %d", t, name, user, root, seq)
	err := t.client.MarkThreadRead(s.ctx, name, user, root, seq)
	if !isMember {
		return s.expect(err, notMember)
	}
	s.must(err)
	m.own = m.own.withThreadRead(root, seq)
	t.setMember(name, user, m)
	t.settle(s.now())
	return len(m.own.notices) < len(before)
}

// judgePrivate checks a member's state in the copy of a stream.
func (s *sequence) judgePrivate(name, user string, copied stream, of original) {
	in := copied.members[user]
	got := copied.asOwner(in).shown
	var allowed []string
	for _, in.own = range of.tenant.privatesFrom(of.at, name, user) {
		allowed = append(allowed, copied.asOwner(in).shown)
		erasedIn := func(t *tenant) bool { return covered(slices.Concat(t.erasures, t.repeated), user, in.own.version) }
		if in.own != nil && in.own.version != 0 && slices.ContainsFunc(s.tenants, erasedIn) {
			in.own = in.own.erased()
			allowed = append(allowed, copied.asOwner(in).shown)
		}
	}
	if !slices.Contains(allowed, got) {
		s.failf("the copy of %v at %d gives %q in %s the state {%s}, want one of %q", of.tenant, of.at, user, name, got, slices.Compact(allowed))
	}
}

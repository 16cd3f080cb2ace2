package lifecycle

import (
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the model of members' private states. No sequence reaches their limits.

// private is the state of a member. States of the model share it, so only a clone may be modified.
type private struct {
	muted      bool
	unreadFrom uint64
	data       string
	version    uint64
	hidden     map[uint64]bool
	notices    []client.Notice // also of the records that were recalled, truncated or hidden
}

// clone returns a copy to modify. p may be nil.
func (p *private) clone() *private {
	c := &private{hidden: map[uint64]bool{}}
	if p != nil {
		c.muted, c.unreadFrom, c.data, c.version, c.notices = p.muted, p.unreadFrom, p.data, p.version, slices.Clone(p.notices)
		maps.Copy(c.hidden, p.hidden)
	}
	return c
}

func (p *private) hides(seq uint64) bool { return p != nil && p.hidden[seq] }

func (p *private) marked() bool { return p != nil && p.unreadFrom != 0 }

func privateOf(s client.MemberState) *private {
	p := &private{s.Muted, s.UnreadFrom, string(s.Data), s.Version, map[uint64]bool{}, s.Notices}
	for _, r := range s.Hidden {
		for seq := r.First; seq <= r.Last; seq++ {
			p.hidden[seq] = true
		}
	}
	return p
}

func privateOfCopy(pb *vipkvpb.MemberState) *private {
	s := client.MemberState{Muted: pb.GetMuted(), UnreadFrom: pb.GetUnreadFrom(), Data: pb.GetData(), Version: pb.GetVersion()}
	for _, r := range pb.GetHidden() {
		s.Hidden = append(s.Hidden, client.SeqRange{First: r.First, Last: r.Last})
	}
	for _, n := range pb.GetNotices() {
		s.Notices = append(s.Notices, client.Notice{Seq: n.Seq, Root: n.Root, Mention: n.Mention})
	}
	return privateOf(s)
}

// describe returns "" for an empty state. A range of hidden records that is truncated in part may keep its beginning, so only
// the records from floor on count.
func (p *private) describe(floor uint64) string {
	hidden := filter(slices.Sorted(maps.Keys(p.hidden)), func(seq uint64) bool { return seq >= floor })
	if !p.muted && p.unreadFrom == 0 && p.data == "" && p.version == 0 && len(hidden)+len(p.notices) == 0 {
		return ""
	}
	return fmt.Sprintf("muted %t, unread from %d, data %q, version %d, hidden %v, notices %v", p.muted, p.unreadFrom, p.data, p.version, hidden, p.notices)
}

// withCursor returns the state after its member's cursor has moved.
func (p *private) withCursor(readSeq uint64) *private {
	c := p.clone()
	c.unreadFrom, c.notices = 0, filter(c.notices, func(n client.Notice) bool { return n.Root != 0 || n.Seq > readSeq })
	return c
}

// withThreadRead returns the state after a MarkThreadRead.
func (p *private) withThreadRead(root, seq uint64) *private {
	c := p.clone()
	c.notices = filter(c.notices, func(n client.Notice) bool { return n.Root == 0 || root != 0 && n.Root != root || n.Seq > seq })
	return c
}

// erased returns the state after an erasure that has spared its membership. Hidden records become visible, but their notices have ended.
func (p *private) erased() *private {
	return (&private{notices: filter(p.notices, func(n client.Notice) bool { return !p.hides(n.Seq) })}).clone()
}

// erasePrivate erases what a member has set, if covers is true for the version of its last SetState.
func (st state) erasePrivate(name, user string, covers func(version uint64) bool) {
	if m := st.streams[name].members[user]; m.own != nil && m.own.version != 0 && covers(m.own.version) {
		m.own = m.own.erased()
		st.setMember(name, user, m)
	}
}

// upTo returns the state in a copy whose stream ends with the record last.
func (p *private) upTo(last uint64) *private {
	c := p.clone()
	if c.unreadFrom > last {
		c.unreadFrom = 0
	}
	maps.DeleteFunc(c.hidden, func(seq uint64, _ bool) bool { return seq > last })
	c.notices = filter(c.notices, func(n client.Notice) bool { return n.Seq <= last })
	return c
}

// notices returns those that a member's inbox counts.
func (s stream) notices(m member) []client.Notice {
	visible := s.visible(m)
	return filter(m.own.clone().notices, func(n client.Notice) bool {
		return slices.ContainsFunc(visible, func(r record) bool { return r.seq == n.Seq && r.state != client.RecordRedacted })
	})
}

// asOwner returns a member as its own user gets it, to be compared with the result of ownMemberOf.
func (s stream) asOwner(m member) member {
	p := m.own.clone()
	p.notices = s.notices(m)
	m.own, m.shown = nil, p.describe(s.floor)
	return m
}

// ownMemberOf is memberOf for an answer that has the member's state.
func ownMemberOf(m client.Member, h client.Head) member {
	out := memberOf(m)
	out.shown = privateOf(m.State).describe(h.FloorSeq)
	return out
}

// keepsCursor reports whether a user's send with these options leaves the user's cursor alone.
func (s stream) keepsCursor(r client.Record, o client.SendOptions) bool {
	m := s.members[r.Sender]
	return (o.KeepCursor || r.Quiet) && (s.unread(m) > 0 || m.own.marked())
}

// notify gives the members of a conversation the notices of the record seq, and ends those of its sender in its thread.
func (st state) notify(name string, r client.Record, o client.SendOptions, seq uint64) {
	for user, m := range st.streams[name].members {
		mentioned := o.Notify != nil && slices.Contains(o.Notify.Mentioned, user)
		switch {
		case user == r.Sender && r.Root() != 0 && !o.KeepCursor:
			m.own = m.own.withThreadRead(r.Root(), seq)
		case user != r.Sender && (mentioned || o.Notify != nil && slices.Contains(o.Notify.Followers, user)):
			m.own = m.own.clone()
			m.own.notices = append(m.own.notices, client.Notice{Seq: seq, Root: r.Root(), Mention: mentioned})
		}
		st.setMember(name, user, m)
	}
}

// privatesFrom returns the states that a copy of a moment may give to a member. Like a cursor, a state has no past, so it may be a
// later one of the same membership. If the user has been erased since, it may be gone.
func (t *tenant) privatesFrom(at uint64, name, user string) []*private {
	then := t.at(at).streams[name]
	allowed, erased := []*private{then.members[user].own}, t.erasedSince(at, user)
	for _, p := range filter(t.past, func(p period) bool { return p.from > at }) {
		m, stays := p.streams[name].members[user]
		if !stays && !erased {
			break
		}
		allowed = append(allowed, m.own.upTo(then.last))
	}
	return allowed
}

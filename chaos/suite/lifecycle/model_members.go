package lifecycle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has the model of conversations, which are streams with members.

const (
	notMember refusal = "not a member"
	readOnly  refusal = "read only"
	notSender refusal = "not the sender"
)

type member struct {
	firstSeq, readSeq uint64
	readOnly          bool
	data              string
	version           uint64

	own   *private // nil: it has none, or for setMember, the one that it had
	shown string   // only for comparisons: what its own user gets of that; see stream.asOwner
}

func (m member) String() string {
	return fmt.Sprintf("{from %d, read %d, read-only %t, data %q, version %d, state {%s}}", m.firstSeq, m.readSeq, m.readOnly, m.data, m.version, m.shown)
}

func memberOf(m client.Member) member {
	return member{firstSeq: m.FirstSeq, readSeq: m.ReadSeq, readOnly: m.ReadOnly, data: string(m.Data), version: m.Version}
}

// erasure is a call of EraseUser or EraseUserBefore.
type erasure struct {
	user    string
	call    window
	before  uint64              // of EraseUserBefore; otherwise 0
	proven  bool                // the replay goes by a position, and trusts no time
	receipt client.EraseReceipt // of EraseUser
	traced  bool                // the tenant knew the user, so backups and replacements can learn of the call
}

// setMember adds or changes a member.
func (st state) setMember(name, user string, m member) {
	s := st.streams[name]
	members := map[string]member{}
	maps.Copy(members, s.members)
	if old := members[user]; old.own != nil && (m.own == nil || m.own == old.own) {
		if m.own = old.own; m.readSeq != old.readSeq {
			m.own = old.own.withCursor(m.readSeq)
		}
	}
	members[user] = m
	s.members, s.memberCount = members, len(members)
	st.streams[name] = s
}

// changeMembers makes the changes of a SetMembers. New members see the records from the number next on.
func (st state) changeMembers(name string, c client.MemberChanges, next, version uint64) {
	for _, m := range c.Set {
		old := st.streams[name].members[m.User]
		m.FirstSeq, m.ReadSeq, m.Version = cmp.Or(m.FirstSeq, old.firstSeq, next), old.readSeq, version
		st.setMember(name, m.User, memberOf(m))
	}
	for _, user := range c.Remove {
		st.removeMember(name, user)
	}
}

func (st state) removeMember(name, user string) {
	s := st.streams[name]
	s.members = maps.Clone(s.members)
	delete(s.members, user)
	s.memberCount = len(s.members)
	st.streams[name] = s
}

func (s stream) users() []string { return slices.Sorted(maps.Keys(s.members)) }

// visible returns the records that a member may see.
func (s stream) visible(m member) []record {
	return filter(s.readable(), func(r record) bool { return r.seq >= m.firstSeq && !m.own.hides(r.seq) })
}

func (s stream) unread(m member) uint64 {
	return uint64(len(filter(s.readable(), func(r record) bool { return r.seq >= m.firstSeq && r.seq > m.readSeq })))
}

// conversationsOf returns the names of a user's conversations, in order.
func (st state) conversationsOf(user string) []string {
	return filter(st.streamNames(), func(name string) bool { return st.streams[name].members[user].version != 0 })
}

// mayWrite returns the answer to a user who sends or edits.
func (s stream) mayWrite(user string) refusal {
	if m, ok := s.members[user]; !ok {
		return notMember
	} else if m.readOnly {
		return readOnly
	}
	return accepted
}

// erased returns a record after the erasure of its sender.
func (r record) erased(version uint64) record {
	return record{seq: r.seq, state: client.RecordRedacted, version: version, appendedMs: r.appendedMs, originalMs: r.originalMs,
		marks: r.redacted(version).marks}
}

// covered reports whether one of the erasures is of a user, and later than a version.
func covered(erasures []erasure, user string, version uint64) bool {
	return slices.ContainsFunc(erasures, func(e erasure) bool { return e.covers(user, version) })
}

// knownErasures returns the erasures after a moment that a restore must respect, because a window of the line includes them.
func (p promises) knownErasures(line []*tenant, at uint64) (known []erasure) {
	for _, u := range line {
		known = append(known, filter(u.erasures, func(e erasure) bool {
			return e.traced && e.call.last > at &&
				slices.ContainsFunc(p.recorded(u), func(w window) bool { return w.has(e.call.first) && w.has(e.call.last) })
		})...)
	}
	return known
}

// cursorsFrom returns the positions that a copy of a moment may give to a read cursor. Cursors have no past, so it may be
// a later one of the same membership. If the user has been erased since, the cursor may be gone.
func (t *tenant) cursorsFrom(at uint64, name, user string) window {
	then, erased := t.at(at).streams[name], t.erasedSince(at, user)
	allowed := window{then.members[user].readSeq, then.members[user].readSeq}
	for _, p := range filter(t.past, func(p period) bool { return p.from > at }) {
		m, stays := p.streams[name].members[user]
		if !stays && !erased {
			break
		}
		allowed = window{min(allowed.first, m.readSeq), max(allowed.last, min(m.readSeq, then.last))}
	}
	return allowed
}

func (t *tenant) erasedSince(at uint64, user string) bool {
	calls := slices.Concat(t.erasures, filter(t.repeated, func(e erasure) bool { return e.before != 0 }))
	return slices.ContainsFunc(calls, func(e erasure) bool { return e.user == user && at <= e.call.last })
}

func memberLine(name, user string, m member) string {
	return fmt.Sprintf("%s: member %s %+v", name, user, m)
}

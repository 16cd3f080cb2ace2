package lifecycle

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file judges the members, cursors, senders and annotations of copies.

func (k sink) Member(name []byte, m *vipkvpb.Member) error {
	k.setMember(string(name), m.User, member{m.FirstSeq, m.ReadSeq, m.ReadOnly, string(m.Data), m.Version, privateOfCopy(m.State), ""})
	return nil
}

// erasedFrom applies later erasures to a stream of want: those that a copy must have, and those of any tenant that it has.
func (s *sequence) erasedFrom(want state, name string, copied stream, must []erasure) {
	var all []erasure
	for _, t := range s.tenants {
		all = slices.Concat(all, t.erasures, t.repeated)
	}
	erased := func(user string, version uint64, missing bool) bool {
		return covered(must, user, version) || missing && covered(all, user, version)
	}
	st := want.streams[name]
	st.records = slices.Clone(st.records)
	for i, in := range copied.records[:min(len(copied.records), len(st.readable()))] {
		r := st.readable()[i]
		replayed := in.sender == "" && slices.ContainsFunc(all, func(e erasure) bool { return e.replayCovers(r) })
		if replayed || erased(r.sender, s.sent[r.id(name)], in.sender == "") {
			st.readable()[i] = r.erased(in.version)
		}
	}
	want.streams[name] = st
	want.eraseAnnotations(name, func(key annotationKey, a annotation) bool {
		return erased(key.user, a.version, copied.annotations[key] != a)
	})
	for user, m := range st.members {
		if _, found := copied.members[user]; erased(user, m.version, !found) {
			want.removeMember(name, user)
		}
		want.erasePrivate(name, user, func(version uint64) bool { return erased(user, version, copied.members[user].own.clone().version == 0) })
	}
}

// judgeCursors checks the read cursors and private states in the copy of a stream, and gives them to want.
func (s *sequence) judgeCursors(want state, name string, copied stream, of original) {
	for user, m := range want.streams[name].members {
		in, found := copied.members[user]
		if allowed := of.tenant.cursorsFrom(of.at, name, user); found && !allowed.has(in.readSeq) {
			s.failf("the copy of %v at %d has the cursor of %q in %s at %d, want one in %v", of.tenant, of.at, user, name, in.readSeq, allowed)
		}
		if found {
			s.judgePrivate(name, user, copied, of)
		}
		m.readSeq, m.own = in.readSeq, in.own.clone()
		want.setMember(name, user, m)
	}
}

// unseenFrom returns the timestamp from which t has writes of a lost cluster that are later than all that other has from that
// cluster, or math.MaxUint64.
func (t *tenant) unseenFrom(other *tenant) uint64 {
	seen, from := map[int]uint64{other.losses: math.MaxUint64}, uint64(math.MaxUint64) // seen is by cluster
	for of := other.copyOf; of.tenant != nil; of = of.tenant.copyOf {
		seen[of.tenant.losses] = max(seen[of.tenant.losses], of.at)
	}
	for of := t.copyOf; of.tenant != nil; of = of.tenant.copyOf {
		if until := seen[of.tenant.losses]; until < of.at {
			from = max(until, of.tenant.copyOf.at) + 1
		}
	}
	return from
}

// unseenInWest is unseenFrom for a copy of a moment at which west served. It has none of east's later writes, which would put west's
// before an erasure in east. So only those are in order that other has too.
func (s *sequence) unseenInWest(t, other *tenant) uint64 {
	from := uint64(math.MaxUint64)
	for _, stay := range s.stays {
		seen := stay.first
		for of := (original{tenant: other, at: math.MaxUint64}); of.tenant != nil; of = of.tenant.copyOf {
			if of.tenant.past[0].from < stay.last {
				seen = max(seen, of.at)
			}
		}
		for of := t.copyOf; of.tenant != nil; of = of.tenant.copyOf {
			if stay.has(of.at) && seen < of.at {
				from = min(from, seen+1)
			}
		}
	}
	return from
}

// judgeRepeatedErasures checks whom the replacement of t has erased in by, which now has the state got, and adds that to the
// model. It must include the users whom t has erased within its history, as far as their data provably precedes that.
func (s *sequence) judgeRepeatedErasures(t, by *tenant, got state, search *vipkvpb.RedactionSearch) {
	must := filter(t.erasures, func(e erasure) bool { return e.traced && e.call.first > search.CompleteFrom })
	for i, e := range must {
		if e.call.first <= by.since { // a later erasure follows all that by was filled with
			must[i].before = min(cmp.Or(e.before, math.MaxUint64), by.unseenFrom(t), s.unseenInWest(by, t))
		}
	}
	var repeated []erasure
	for _, name := range by.streamNames() {
		before := by.streams[name].readable()
		s.erasedFrom(by.state, name, got.streams[name], must)
		for i, r := range by.streams[name].readable() {
			if user := before[i].sender; user != r.sender {
				repeated = append(repeated, erasure{user: user, call: window{last: s.now()}})
			}
		}
		equal(s, fmt.Sprintf("the members of %s in %v", name, by), fmt.Sprint(got.streams[name].members), fmt.Sprint(by.streams[name].members))
		equalLists(s, fmt.Sprint("the annotations in ", by), got.streams[name].annotations.lines(name, 0),
			by.streams[name].annotations.lines(name, by.streams[name].floor))
	}
	by.repeated = append(by.repeated, repeated...)
}

package lifecycle

import (
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// This file has EraseUserBefore. A tenant may have lost an erasure of any user at any time, so the model draws both.

// replayErasure replays the lists. Then it erases a user up to a trusted time, which is often that of one of the user's records or erasures.
func (s *sequence) replayErasure() bool {
	t := s.drawActive()
	s.replayLists()
	if s.oneIn(2) { // the user certainly writes on both sides of the time
		s.say(t)
		return s.replayTime(t, branchUser, millis(s.say(t).Version))
	}
	_, st, user := s.drawMember(t)
	times := []int64{millis(s.now())}
	for _, r := range st.readable() {
		times = append(times, r.timeMs(), r.appendedMs)
	}
	for _, other := range s.tenants {
		for _, e := range filter(other.erasures, func(e erasure) bool { return e.user == user }) {
			times = append(times, millis(e.call.last))
		}
	}
	return s.replayTime(t, user, pick(s, times...))
}

// replayLists replays, by their positions, the newest erasures of a tenant and of each one that it was copied from. It prefers
// a copy, whose source first erases a user.
func (s *sequence) replayLists() {
	t := s.drawActive()
	if copies := filter(s.inPhase(active), func(t *tenant) bool { return t.source != nil }); len(copies) > 0 {
		if t = pick(s, copies...); slices.Contains(s.inPhase(active), t.source) {
			_, _, user := s.drawMember(t)
			s.erase(t.source, user, s.now())
		}
	}
	for from, shared := t, uint64(math.MaxUint64); from != nil; from, shared = from.source, min(shared, from.sourceAt+1) {
		list := filter(from.erasures, func(e erasure) bool { return e.receipt.Position != "" })
		for _, e := range list[max(0, len(list)-2):] {
			wrong := e.receipt.Time.Add(pick(s, -time.Hour, time.Hour)) // the time must not matter
			s.replay(t, erasure{user: e.user, before: min(shared, e.call.last), proven: true}, wrong, e.receipt.Position)
		}
	}
}

func (s *sequence) replayTime(t *tenant, user string, beforeMs int64) bool {
	return s.replay(t, erasure{user: user, before: uint64(proto.MakeTimestamp(beforeMs, 0))}, time.UnixMilli(beforeMs), "")
}

// replay makes the call as the tenant and as an operator, in either order. The second call must find nothing.
func (s *sequence) replay(t *tenant, e erasure, before time.Time, position string) bool {
	s.logf("%v %q before %d, by a position: %t", t, e.user, e.before, e.proven)
	var receipt client.EraseReceipt
	user, o := e.user, client.EraseOptions{Position: position, TrustTime: !e.proven, Done: func(r client.EraseReceipt) { receipt = r }}
	calls := []func() (client.Erased, error){
		func() (client.Erased, error) { return t.client.EraseUserBefore(s.ctx, user, before, o) },
		func() (client.Erased, error) { return s.admin.EraseUserBefore(s.ctx, t.name, user, before, o) },
	}
	if s.oneIn(2) {
		slices.Reverse(calls)
	}
	e.call.first = s.now()
	done, err := calls[0]()
	s.must(err)
	again, err := calls[1]()
	s.must(err)
	equal(s, "the records of a second replay", again.Records, 0)
	e.call.last = s.now()

	joined := len(t.conversationsOf(user))
	s.applyErasure(t, e)
	if len(t.conversationsOf(user)) > 0 {
		equal(s, "whether the replay has spared something", receipt.Spared, true)
	}
	// Only the records show an erasure where the user has come back, so copies of the past may have the rest.
	e.traced = joined > 0 && !receipt.Spared
	if e.traced {
		t.erasures = append(t.erasures, e)
	} else {
		t.repeated = append(t.repeated, e)
	}
	return done.Records > 0
}

// covers reports whether the erasure reaches what a user has written at a version.
func (e erasure) covers(user string, version uint64) bool {
	return e.user == user && version <= e.call.last && (e.before == 0 || version < e.before)
}

// replayCovers reports whether the erasure is a replay that reaches a record. Against a trusted time, its original time counts.
func (e erasure) replayCovers(r record) bool {
	if e.proven {
		return e.user == r.sender && r.appendedMs <= millis(e.before-1)
	}
	return e.user == r.sender && r.timeMs() < millis(e.before)
}

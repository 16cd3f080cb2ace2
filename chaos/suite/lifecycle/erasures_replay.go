package lifecycle

import (
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// This file has EraseUserBefore. A tenant may have lost an erasure of any user at any time, so the model draws both.

// replayErasure erases a user up to a past time, which is often that of one of the user's records or erasures.
func (s *sequence) replayErasure() bool {
	t := s.drawActive()
	if s.oneIn(2) { // the user certainly writes on both sides of the time
		s.say(t)
		return s.replay(t, branchUser, millis(s.say(t).Version))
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
	return s.replay(t, user, pick(s, times...))
}

// replay makes the call as the tenant and as an operator, in either order. The second call must find nothing.
func (s *sequence) replay(t *tenant, user string, beforeMs int64) bool {
	s.logf("%v %q before %d", t, user, beforeMs)
	var receipt client.EraseReceipt
	before, o := time.UnixMilli(beforeMs), client.EraseOptions{Done: func(r client.EraseReceipt) { receipt = r }}
	calls := []func() (client.Erased, error){
		func() (client.Erased, error) { return t.client.EraseUserBefore(s.ctx, user, before, o) },
		func() (client.Erased, error) { return s.admin.EraseUserBefore(s.ctx, t.name, user, before, o) },
	}
	if s.oneIn(2) {
		slices.Reverse(calls)
	}
	e := erasure{user: user, call: window{first: s.now()}, before: uint64(proto.MakeTimestamp(beforeMs, 0))}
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

// replayCovers reports whether the erasure is a replay that reaches a record, which counts by its original time if it has one.
func (e erasure) replayCovers(r record) bool {
	return e.user == r.sender && r.timeMs() < millis(e.before)
}

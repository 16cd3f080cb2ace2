package push

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func subscribeByInterest(l *Lane, o *Outbox, id uint64, at proto.Timestamp) {
	req := &internalpb.RoundRequest{Subscription: id, Members: true, Cursors: true, ByInterest: true}
	l.Subscribe(o, req, mvcc.Span{Start: []byte("a"), End: []byte("z")}).Start(at)
}

// rowsOf returns a row in each of the streams, whose names and hashes are single letters.
func rowsOf(kind mvcc.PushKind, streams string, at proto.Timestamp) (rows []mvcc.PushRow) {
	for _, name := range []byte(streams) {
		rows = append(rows, mvcc.PushRow{Kind: kind, Key: []byte{name}, Stream: uint32(name), At: at})
	}
	return rows
}

func update(t *testing.T, o *Outbox, u *internalpb.InterestUpdate) {
	t.Helper()
	if !o.Update(u) {
		t.Fatalf("%v is refused", u)
	}
}

func TestAnInterestNarrowsOnlyItsSubscription(t *testing.T) {
	l, o := &Lane{}, NewOutbox(1<<20, func() {})
	subscribeByInterest(l, o, 1, 10)
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 1, Add: []uint32{'a', 'a'}}) // two streams share a hash
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 2, Subscription: 1, Handled: 9})
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 11), nil)
	expect(t, o, "1: (10, 11] a b") // the subscriber has not handled the round, which may have had a join

	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 3, Remove: []uint32{'a'}, Subscription: 1, Handled: 10})
	subscribe(l, o, 2, "a", "z", 11)
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 12), nil)
	expect(t, o, "1: (11, 12] a", "2: (11, 12] a b")
	o.Cancel(2)

	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 4, Remove: []uint32{'a'}, Subscription: 1, Handled: 10})
	for _, kind := range []mvcc.PushKind{mvcc.PushVersion, mvcc.PushCursor, mvcc.PushEvent} {
		l.Apply(rowsOf(kind, "ab", 13), nil)
	}
	expect(t, o) // not even a position
	l.Apply(rowsOf(mvcc.PushIntent, "b", 15), nil)
	l.Close(20)
	expect(t, o, "1: (12, 14]")
	l.Apply(rowsOf(mvcc.PushErasure, "b", 21), nil)
	expect(t, o, "1: ended")
}

func TestAStreamPassesUntilItsJoinIsHandled(t *testing.T) {
	l, o := &Lane{}, NewOutbox(1<<20, func() {})
	subscribeByInterest(l, o, 1, 10)
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 1, Subscription: 1, Handled: 10})
	l.Apply(slices.Concat(rowsOf(mvcc.PushVersion, "abc", 11), rowsOf(mvcc.PushMember, "ab", 11)), nil)
	expect(t, o, "1: (10, 11] a b a b")
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 2, Subscription: 1, Handled: 10})
	l.Apply(rowsOf(mvcc.PushVersion, "abc", 12), nil)
	expect(t, o, "1: (11, 12] a b")
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 3, Add: []uint32{'b'}, Subscription: 1, Handled: 11})
	l.Apply(rowsOf(mvcc.PushVersion, "abc", 13), nil)
	if expect(t, o, "1: (12, 13] b"); o.bytes != 0 {
		t.Errorf("%d bytes are held", o.bytes)
	}
}

func TestAnInterestOutlivesItsSubscriptionForAWhile(t *testing.T) {
	l, o := &Lane{}, NewOutbox(1<<20, func() {})
	ticks := func(n int) {
		for range n {
			o.Tick()
		}
	}
	subscribeByInterest(l, o, 1, 10)
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 1, Add: []uint32{'a'}, Subscription: 1, Handled: 10})
	ticks(2 * unusedTicks)
	o.Cancel(1)
	ticks(unusedTicks)
	subscribeByInterest(l, o, 2, 20)
	for _, u := range []*internalpb.InterestUpdate{{Interest: 7, Number: 1}, {Interest: 7, Number: 3}, {Interest: 8, Number: 2}} {
		if u.Subscription, u.Handled = 2, 20; o.Update(u) {
			t.Errorf("%v is accepted", u)
		}
	}
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 21), nil)
	expect(t, o, "2: (20, 21] a b")
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 2, Subscription: 2, Handled: 20})
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 22), nil)
	expect(t, o, "2: (21, 22] a")
	o.Cancel(2)
	if ticks(unusedTicks + 1); len(o.interests) != 0 || o.interestBytes != 0 {
		t.Errorf("%d interests with %d bytes are left", len(o.interests), o.interestBytes)
	}
}

func TestAnInterestWithoutRoomLetsAllStreamsPass(t *testing.T) {
	const room = 1000
	l, o := &Lane{}, NewOutbox(room*hashBytes, func() {})
	subscribeByInterest(l, o, 1, 10)
	u := &internalpb.InterestUpdate{Interest: 7, Number: 1, Subscription: 1, Handled: 10}
	for hash := range uint32(room) {
		u.Add = append(u.Add, 1000+hash)
	}
	update(t, o, u)
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 11), nil)
	expect(t, o)
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 2, Add: []uint32{'a'}, Subscription: 1, Handled: 10})
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 12), nil)
	if expect(t, o, "1: (10, 12] a b"); o.interestBytes != 0 {
		t.Errorf("%d bytes are held", o.interestBytes)
	}
}

// After a split or a failed update, the old copy lingers beside the new one.
func TestAnInterestIsAskedForAgainWhenThereIsRoom(t *testing.T) {
	const room = 1000
	l, o := &Lane{}, NewOutbox(room*hashBytes, func() {})
	var streams []uint32
	for hash := range uint32(room * 2 / 3) {
		streams = append(streams, 1000+hash)
	}
	subscribeByInterest(l, o, 1, 10)
	update(t, o, &internalpb.InterestUpdate{Interest: 7, Number: 1, Add: streams, Subscription: 1, Handled: 10})
	o.Cancel(1)
	subscribeByInterest(l, o, 2, 10)
	update(t, o, &internalpb.InterestUpdate{Interest: 8, Number: 1, Add: streams, Subscription: 2, Handled: 10})
	update(t, o, &internalpb.InterestUpdate{Interest: 8, Number: 2, Add: streams[:room/4], Subscription: 2, Handled: 10})
	for range unusedTicks + 1 {
		o.Tick()
	}
	update(t, o, &internalpb.InterestUpdate{Interest: 8, Number: 3, Remove: streams[:room/4], Subscription: 2, Handled: 10}) // it barely fitted
	if o.Update(&internalpb.InterestUpdate{Interest: 8, Number: 4, Add: []uint32{'a'}, Subscription: 2, Handled: 10}) {
		t.Fatal("the subscription stays without a filter")
	}
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 11), nil)
	expect(t, o, "2: (10, 11] a b")
	o.Cancel(2)
	subscribeByInterest(l, o, 3, 11)
	update(t, o, &internalpb.InterestUpdate{Interest: 9, Number: 1, Add: append(streams, 'a'), Subscription: 3, Handled: 11})
	l.Apply(rowsOf(mvcc.PushVersion, "ab", 12), nil)
	expect(t, o, "3: (11, 12] a")
}

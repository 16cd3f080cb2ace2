package push

import (
	"maps"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// hashBytes is the memory of a stream in an interest.
	hashBytes = 16
	// An interest outlives its subscription by unusedTicks calls of Outbox.Tick. Each redaction ends a subscription, and the
	// next one should not have to send all streams again.
	unusedTicks = 25
	// An interest that has had no room is asked for again once it would leave 1/spareShare of the room free.
	spareShare = 8
)

// interest is the copy of the streams that a subscriber needs of a span.
type interest struct {
	updates uint64 // applied so far
	// streams counts the streams by mvcc.StreamHash. It is nil once the outbox has had no room for them. All streams then pass.
	streams map[uint32]uint32
	size    int // additions less removals, also without streams
	users   int // subscriptions
	unused  int // ticks without one
}

// Update applies an update. It returns false, and does nothing, unless it has applied all earlier ones of that interest.
// It also refuses if it has dropped the interest's streams and has room for them now, so that the subscriber sends a new copy.
func (o *Outbox) Update(u *internalpb.InterestUpdate) bool {
	in := o.interests[u.Interest]
	if in == nil && u.Number == 1 {
		in = &interest{streams: map[uint32]uint32{}}
		o.interests[u.Interest] = in
	}
	if in == nil || u.Number != in.updates+1 {
		return false
	}
	if in.streams == nil && o.interestBytes+hashBytes*in.size <= o.bytesMax-o.bytesMax/spareShare {
		return false
	}
	in.updates, in.unused = u.Number, 0
	o.interestBytes -= in.bytes()
	if in.change(u); o.interestBytes+in.bytes() > o.bytesMax { // (I5)
		in.streams = nil
	}
	o.interestBytes += in.bytes()
	if s := o.byID[u.Subscription]; s != nil && s.req.ByInterest && s.started && proto.Timestamp(u.Handled) >= s.startedAt {
		s.use(in)
		s.forgetMembers(proto.Timestamp(u.Handled))
	}
	return true
}

func (in *interest) bytes() int { return hashBytes * len(in.streams) }

func (in *interest) change(u *internalpb.InterestUpdate) {
	if in.size += len(u.Add) - len(u.Remove); in.streams == nil {
		return
	}
	for _, hash := range u.Add {
		in.streams[hash]++
	}
	for _, hash := range u.Remove {
		if in.streams[hash] > 1 {
			in.streams[hash]--
		} else {
			delete(in.streams, hash)
		}
	}
}

// Tick forgets the interests that no subscription has used for a while.
func (o *Outbox) Tick() {
	for id, in := range o.interests {
		if in.users > 0 {
			in.unused = 0
		} else if in.unused++; in.unused > unusedTicks {
			o.interestBytes -= in.bytes()
			delete(o.interests, id)
		}
	}
}

// use makes the subscription follow an interest, or none if in is nil.
func (s *Subscription) use(in *interest) {
	if s.interest != nil {
		s.interest.users--
	}
	if s.interest = in; in != nil {
		in.users++
	}
}

// needs reports whether the subscription must hold the rows of a stream (I6).
func (s *Subscription) needs(stream uint32) bool {
	in := s.interest
	return in == nil || in.streams == nil || in.streams[stream] > 0 || s.unhandled[stream] != 0
}

// noteMembers lets the streams pass whose members change in rows. The new member may be online at the subscriber.
func (s *Subscription) noteMembers(rows []mvcc.PushRow) {
	for i := 0; i < len(rows) && s.req.ByInterest; i++ {
		row := &rows[i]
		if row.Kind != mvcc.PushMember || !s.wants(row) {
			continue
		}
		if s.unhandled == nil {
			s.unhandled = map[uint32]proto.Timestamp{}
		}
		before := len(s.unhandled)
		s.unhandled[row.Stream] = max(s.unhandled[row.Stream], row.At)
		s.charge(rowOverhead * (len(s.unhandled) - before))
	}
}

// forgetMembers leaves it to the interest whether the streams pass whose members have not changed after handled.
func (s *Subscription) forgetMembers(handled proto.Timestamp) {
	before := len(s.unhandled)
	maps.DeleteFunc(s.unhandled, func(_ uint32, at proto.Timestamp) bool { return at <= handled })
	s.charge(rowOverhead * (len(s.unhandled) - before))
}

package online

import (
	"github.com/cespare/xxhash/v2"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// When a node fails, all its users start again, and most have missed nothing. This file spares them the catch-up (I4).

const (
	// sinceBytesMax is above the length of any valid token.
	sinceBytesMax = 64
	// resumedBytesMax bounds the names in the event of a resumption. A user with more catches up.
	resumedBytesMax = 16 << 10
	nameBytes       = 24 // the memory of a name besides its bytes
	// touchSlots is large against the changes during one load. Streams that share a slot only cause needless catch-ups.
	touchSlots = 1 << 13
)

// touches tells which streams may have had a change since some moment.
type touches struct {
	count uint32 // of the changes so far
	last  [touchSlots]uint32
}

// note counts a change. t may be nil.
func (t *touches) note(stream []byte) {
	if t != nil {
		t.count++
		t.last[xxhash.Sum64(stream)%touchSlots] = t.count
	}
}

// after reports whether a stream may have had a change since count had the given value. count may wrap around.
func (t *touches) after(count uint32, stream []byte) bool {
	return t.last[xxhash.Sum64(stream)%touchSlots]-count-1 < t.count-count
}

// resumption returns the first event of a follower that has missed nothing, or else nil.
func (f *feed) resumption(l *load) *vipkvpb.WatchEvent {
	if l.since == 0 || l.changed > l.since || l.since > l.now || len(l.early) > 0 {
		return nil
	}
	e := &vipkvpb.WatchEvent{Ids: []uint64{l.id}, Sync: true, Unchanged: true, Resolved: uint64(l.since)}
	for _, c := range l.conversations {
		if f.touches.after(l.began, c.Stream) {
			return nil
		}
		if l.session.reader.Sees(c.Stream) {
			e.Conversations = append(e.Conversations, c.Stream)
		}
	}
	if namesBytes(e.Conversations) > resumedBytesMax {
		return nil
	}
	return e
}

func namesBytes(names [][]byte) (n int) {
	for _, name := range names {
		n += nameBytes + len(name)
	}
	return n
}

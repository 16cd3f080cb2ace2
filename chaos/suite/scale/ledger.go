package scale

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"
)

// newBody returns a random body that begins with the time of its send.
func newBody(sentAt time.Time) []byte {
	body := random(bodyBytes)
	binary.BigEndian.PutUint64(body, uint64(sentAt.UnixNano()))
	return body
}

// message identifies a message within its conversation.
type message struct {
	seq    uint64
	sum    uint32 // of the body
	sentAt int64  // in nanoseconds since 1970; 0 if the body is not from newBody
}

func messageOf(seq uint64, body []byte) message {
	m := message{seq: seq, sum: crc32.ChecksumIEEE(body)}
	if len(body) == bodyBytes {
		m.sentAt = int64(binary.BigEndian.Uint64(body))
	}
	return m
}

// copyOf names a user's copy of a conversation.
type copyOf struct{ user, room string }

type arrival struct {
	message
	at time.Time
}

// ledger compares the acknowledged sends with what their recipients have received. The zero ledger is empty.
type ledger struct {
	mu      sync.Mutex
	copies  map[copyOf]*entries
	pending int // expected messages less received ones
}

type entries struct {
	expected []message // in the order of their acknowledgements
	received []arrival
}

func (l *ledger) entriesLocked(c copyOf) *entries {
	if l.copies == nil {
		l.copies = map[copyOf]*entries{}
	}
	if l.copies[c] == nil {
		l.copies[c] = &entries{}
	}
	return l.copies[c]
}

func (l *ledger) expect(c copyOf, m message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entriesLocked(c)
	e.expected, l.pending = append(e.expected, m), l.pending+1
}

func (l *ledger) receive(c copyOf, m message, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entriesLocked(c)
	e.received, l.pending = append(e.received, arrival{m, at}), l.pending-1
}

// complete reports whether at least as many messages have arrived as are expected.
func (l *ledger) complete() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pending <= 0
}

// check returns an error unless each copy has received exactly its messages, in order. It returns the mean time from send
// to arrival of the messages that were sent from a time on.
func (l *ledger) check(from time.Time) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var sum, count time.Duration
	for c, e := range l.copies {
		slices.SortFunc(e.expected, func(a, b message) int { return cmp.Compare(a.seq, b.seq) })
		var got []message
		for _, a := range e.received {
			if got = append(got, a.message); a.sentAt >= from.UnixNano() {
				sum, count = sum+a.at.Sub(time.Unix(0, a.sentAt)), count+1
			}
		}
		if !slices.Equal(got, e.expected) {
			return 0, fmt.Errorf("%s has not received each message of %s once and in order: got %v, want %v", c.user, c.room, got, e.expected)
		}
	}
	return sum / max(1, count), nil
}

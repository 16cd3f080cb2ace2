package conversation

import (
	"bytes"
	"cmp"
	"container/list"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// A node keeps a listing with at least listingMin conversations for listingMillis, which bounds the age of its totals.
	listingMin       = 64
	listingMillis    = 30_000
	listingsBytesMax = 32 << 20
	itemBytes        = 88 // the memory of a conversation in a listing, besides its name
)

// listing is what all pages of an inbox have in common.
type listing struct {
	items  []item   // of all pages, in their order; without the conversations that were left
	joined [][]byte // all conversations that the caller sees, ordered by name
	unread uint64
	bytes  int
	// The totals of the badges, if the request asks for them.
	badge, mentions, replies uint32
}

// item is a conversation's place in a listing.
type item struct {
	stream      []byte
	order       uint64                // see inbox.orderOf; 0 in a sync, which is ordered by name
	lastVersion uint64                // of its head; 0 in a sync
	value       *vipkvpb.Conversation // nil if it has to be read
}

func (a item) compare(b item) int {
	if c := cmp.Compare(b.order, a.order); c != 0 {
		return c
	}
	return bytes.Compare(a.stream, b.stream)
}

// after returns up to n items that follow a place. The zero item stands for the beginning.
func (l *listing) after(passed item, n int) []item {
	rest := l.items
	if len(passed.stream) > 0 {
		i, found := slices.BinarySearchFunc(rest, passed, item.compare)
		if rest = rest[i:]; found {
			rest = rest[1:]
		}
	}
	return slices.Clone(rest[:min(n, len(rest))])
}

// digest tells apart the listings of one user, unless they have the same pages. It is never 0.
func (l *listing) digest() uint64 {
	h, b := xxhash.New(), []byte(nil)
	for _, it := range l.items {
		b = binary.BigEndian.AppendUint64(append(b[:0], it.stream...), it.lastVersion)
		b = binary.BigEndian.AppendUint64(b, it.order)
		b = binary.BigEndian.AppendUint64(b, it.value.Member.Version)
		_, _ = h.Write(binary.BigEndian.AppendUint64(b, it.value.Unread))
	}
	b = binary.BigEndian.AppendUint32(b[:0], l.badge)
	if l.mentions+l.replies != 0 {
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, l.mentions), l.replies)
	}
	_, _ = h.Write(b)
	return h.Sum64() | 1
}

// listingKey identifies the pages that follow one first page.
type listingKey struct {
	tenant                    proto.TenantID
	user                      string
	digest, at, since, rights uint64
	all                       bool // a sync returns all conversations
}

// Listings keeps the order of large inboxes while they are being paged, so that a later page reads only its own conversations.
// A node that lacks a listing reads it anew. The zero value is empty, and safe for concurrent use.
type Listings struct {
	mu    sync.Mutex
	byKey map[listingKey]*list.Element
	byAge list.List // of keptListing, the oldest first
	bytes int
}

type keptListing struct {
	*listing
	key     listingKey
	untilMs int64
}

// find returns nil unless the listing is kept. Its items have no values.
func (s *Listings) find(key listingKey, nowMs int64) *listing {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.byAge.Len() > 0 && s.oldestLocked().untilMs <= nowMs {
		s.removeLocked(s.oldestLocked().key)
	}
	if e := s.byKey[key]; e != nil {
		return e.Value.(keptListing).listing
	}
	return nil
}

// keep takes over a listing, and evicts the oldest ones if there is no room.
func (s *Listings) keep(key listingKey, l *listing, nowMs int64) {
	for i := range l.items {
		l.items[i].value = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.removeLocked(key); s.byKey == nil {
		s.byKey = map[listingKey]*list.Element{}
	}
	s.byKey[key] = s.byAge.PushBack(keptListing{l, key, nowMs + listingMillis})
	for s.bytes += l.bytes; s.bytes > listingsBytesMax; {
		s.removeLocked(s.oldestLocked().key)
	}
}

func (s *Listings) remove(key listingKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(key)
}

func (s *Listings) oldestLocked() keptListing { return s.byAge.Front().Value.(keptListing) }

func (s *Listings) removeLocked(key listingKey) {
	if e := s.byKey[key]; e != nil {
		s.bytes -= s.byAge.Remove(e).(keptListing).bytes
		delete(s.byKey, key)
	}
}

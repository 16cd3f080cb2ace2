package rowcache

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Pass reads cells of any ranges without a view, and never reads the store. Each cell names its stamp. Its content holds if
// the caller then finds that the store leads under that stamp, and after that Unchanged returns true.
type Pass struct {
	cache       *Cache
	since       Tick
	readAt      Tick // the earliest of the cells that the last call has used
	first, next []byte
	hits        uint64
}

// Begin begins a pass, and reuses the memory of an earlier one. The caller must call End.
func (p *Pass) Begin(c *Cache) { p.cache, p.since, p.hits = c, c.Now(), 0 }

// End counts the hits. The misses count when a command meets them.
func (p *Pass) End() { p.cache.classes[mvcc.CacheStreams].hits.Add(p.hits) }

func (p *Pass) find(name []byte, buffer *[]byte) (s Stamp, c cell, ok bool) {
	if *buffer, ok = p.cache.classes[mvcc.CacheStreams].cells.Get((*buffer)[:0], name); !ok {
		return s, c, false
	}
	s = parseStamp(*buffer)
	var room [stampBytesMax]byte
	c, _ = parseCell(*buffer, s.append(room[:0]))
	return s, c, c.usable()
}

// Joined returns the streams in the list of joined streams with the given prefix, unless they are more than limit.
func (p *Pass) Joined(list []byte, limit int) (s Stamp, streams [][]byte, ok bool) {
	s, c, ok := p.find(list, &p.first)
	if !ok {
		return s, nil, false
	}
	count, size := 0, 0
	for rest := c.rows; len(rest) > 0; count++ {
		var r row
		r, rest = rest.cut()
		size += len(r.suffix)
	}
	if count > limit {
		return s, nil, false
	}
	streams, names := make([][]byte, 0, count), make([]byte, 0, size)
	for rest := c.rows; len(rest) > 0; {
		var r row
		if r, rest = rest.cut(); mvcc.IsIndexEntry(r.value) {
			names = append(names, r.suffix...)
			streams = append(streams, names[len(names)-len(r.suffix):len(names):len(names)])
		}
	}
	p.readAt = c.readAt
	return s, streams, true
}

// Conversation returns a stream's head, with the rows of one member. memberKey is the key of the member's row, and tail the
// length of its part that names the stream's tail. The rows are valid until the next call.
func (p *Pass) Conversation(memberKey []byte, tail int) (s Stamp, found mvcc.EntryRows, ok bool) {
	s, c, ok := p.find(memberKey[:tail], &p.first)
	if !ok {
		return s, found, false
	}
	p.readAt = c.readAt
	user := memberKey[tail : len(memberKey)-1]
	takeRows(&found, c.rows, user)
	if found.Decrypted = c.state == cellComplete; found.Decrypted {
		return s, found, true
	}
	own, c, ok := p.find(memberKey[:len(memberKey)-1], &p.next)
	if !ok || own != s {
		return s, found, false
	}
	p.readAt = min(p.readAt, c.readAt)
	takeRows(&found, c.rows, nil)
	return s, found, true
}

// takeRows sets the head, and the rows whose suffixes begin with user.
func takeRows(found *mvcc.EntryRows, rest rows, user []byte) {
	for len(rest) > 0 {
		var r row
		r, rest = rest.cut()
		switch n, version := len(r.suffix), (mvcc.CachedVersion{Timestamp: r.ts, Stored: r.value}); {
		case n == 1 && r.suffix[0] == keys.RowHead:
			found.Head = version
		case n != len(user)+1 || !bytes.Equal(r.suffix[:n-1], user):
		case r.suffix[n-1] == keys.OfMember:
			found.Member = version
		case r.suffix[n-1] == keys.OfCursor:
			found.Cursor = version
		default:
			found.State = version
		}
	}
}

// Unchanged reports whether the cells of the last call have equalled the store from Begin until now. key is any key of them.
func (p *Pass) Unchanged(key []byte, s Stamp) bool {
	if !p.cache.stripeOf(key).holds(p.since, p.readAt) || !p.cache.wideStripeOf(s.Range, keys.TenantOf(key)).holds(p.since, p.readAt) {
		return false
	}
	p.hits++
	return true
}

package rowcache

import (
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The cell of a stream's latest page (mvcc.PageCell) has the usual header. Package mvcc knows the rest.

// Page implements mvcc.Decrypted.
func (v *View) Page(name []byte) []byte {
	pages := &v.cache.classes[mvcc.CachePages]
	v.pageName = v.pageName[:0]
	c, ok := v.find(pages, name, &v.pageRoom)
	if !ok {
		pages.misses.Add(1)
		return nil
	}
	pages.hits.Add(1)
	return c.rows
}

// KeepPage implements mvcc.Decrypted. The page is added when the view is closed without an error.
func (v *View) KeepPage(name, value []byte) {
	v.pageName = append(v.pageName[:0], name...)
	v.pageRoom = append(appendCellHeader(v.pageRoom[:0], v.stamp, v.o.Since, cellComplete), value...)
}

// updatePage applies a write of one engine key to the page of its stream, if that is cached.
func (ch *Change) updatePage(key []byte, ts proto.Timestamp, op storage.Op, applied bool, buffer *[]byte) {
	name := mvcc.PageCell((*buffer)[:0], key)
	if name == nil {
		return
	}
	*buffer = name
	ch.cache.classes[mvcc.CachePages].cells.Update(name, func(old []byte) []byte {
		var room [stampBytesMax]byte
		c, ok := parseCell(old, ch.stamp.append(room[:0]))
		if !ok || !applied {
			return nil
		}
		var stored []byte
		if op.Kind == storage.OpSet {
			stored = op.Value
		}
		return mvcc.UpdatePage(old, len(old)-len(c.rows), key, ts, stored)
	})
}

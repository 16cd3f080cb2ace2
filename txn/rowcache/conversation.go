package rowcache

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The cell of a conversation (mvcc.ConversationOf) always knows the head. In the state cellComplete it also has all cursors,
// and all members in decrypted form. Otherwise each member that is used has an ordinary cell, with its cursor.

// conversation returns the cell of a conversation, which is valid until the next call. ok is false if it cannot be cached.
func (v *View) conversation(name []byte, of mvcc.Cell) (_ *iter, ok bool) {
	if v.tails == nil {
		var o storage.IterOptions
		v.bounds = keys.AppendData(v.bounds[:0], v.o.Start, nil)
		if n := len(v.bounds); len(v.o.End) > 0 {
			v.bounds = keys.AppendData(v.bounds, v.o.End, nil)
			o.Lower, o.Upper = v.bounds[:n], v.bounds[n:]
		} else {
			o.Lower, o.Upper = keys.DataSpan(v.o.Start, nil)
		}
		v.tails = v.newIter(o)
	}
	return v.tails, v.tails.load(name, of)
}

// Member implements mvcc.Decrypted.
func (v *View) Member(key []byte) (ts proto.Timestamp, decrypted []byte, known bool) {
	of, _ := mvcc.ConversationOf(key)
	if v.o.Class != of.Class || v.membersChanged {
		return 0, nil, false
	}
	c, ok := v.conversation(key[:of.Length], of)
	if !ok || c.state != cellComplete {
		return 0, nil, false
	}
	_, newest, _ := c.rows.find(key[of.Length:])
	return newest.ts, newest.value, true
}

// Overlay tells the view of a batch that its user has laid over it. Member would not show that.
func (v *View) Overlay(b *storage.Batch) {
	for op := range b.Ops {
		key, _, _ := keys.ParseData(op.Key)
		if _, kind := mvcc.ConversationOf(key); kind == mvcc.MemberRow {
			v.membersChanged = true
		}
	}
}

// seekInConversation is SeekPrefixGE for a key of a conversation's cell. If answered is false, the cell cannot tell.
func (i *iter) seekInConversation(key []byte, at proto.Timestamp, of mvcc.Cell, kind mvcc.TailRow) (found, answered bool) {
	name := key[:of.Length]
	if !i.covers(name, of) {
		return false, false
	}
	c, ok := i.view.conversation(name, of)
	if !ok {
		return i.seekStore(key, at), true
	}
	if kind != mvcc.HeadRow && c.state != cellComplete {
		return false, false
	}
	switch _, newest, _ := c.rows.find(key[of.Length:]); {
	case newest.ts == 0:
		i.at = atNothing
		return false, true
	case kind == mvcc.MemberRow || at != 0 && newest.ts > at:
		return i.seekStore(key, at), true
	default:
		i.held = append(i.held[:0], newest.value...)
		i.at, i.value, i.key = atRow, i.held, keys.AppendSuffix(keys.AppendData(i.key[:0], key, nil), newest.ts)
		return true, true
	}
}

// seekStore seeks the store to a key's version at or below a timestamp, or to its intent if that is 0.
func (i *iter) seekStore(key []byte, at proto.Timestamp) bool {
	if i.key = keys.AppendData(i.key[:0], key, nil); at != 0 {
		i.key = keys.AppendSuffix(i.key, at)
	}
	return i.toStore() && i.store.SeekPrefixGE(i.key)
}

// fillConversation is fill for the cell of a conversation. The members lie before the head, so one seek finds all.
func (i *iter) fillConversation(name []byte, of mvcc.Cell) (_ cell, ok bool) {
	v, state := i.view, byte(cellHeadSoFar)
	if v.o.Sealer != nil {
		i.buffer = appendCellHeader(i.buffer[:0], v.stamp, v.o.Since, cellComplete)
		if state, ok = i.readConversation(name, of); !ok {
			return cell{}, false
		}
	}
	if state != cellComplete {
		i.buffer, i.key = appendCellHeader(i.buffer[:0], v.stamp, v.o.Since, state), keys.AppendData(i.key[:0], name, []byte{keys.RowHead})
		if i.pastMarks(i.store.SeekPrefixGE(i.key), i.store.SeekPrefixGE) {
			k, stored := i.store.Item()
			key, ts, err := keys.ParseData(k)
			if err != nil || ts == 0 {
				return cell{}, false
			}
			i.buffer = newRow(of, key, ts, stored).append(i.buffer)
		}
	}
	i.read.Set(name, i.buffer)
	return parseCell(i.buffer, v.stamp)
}

// readConversation appends the members, the cursors and the head to i.buffer. The state is cellHead if they are too many.
func (i *iter) readConversation(name []byte, of mvcc.Cell) (state byte, ok bool) {
	limit := len(i.buffer) + i.view.cache.rowsBytesMax(of)
	i.key = keys.AppendData(i.key[:0], name, []byte{keys.RowMembers})
	for ok = i.store.SeekGE(i.key); i.pastMarks(ok, i.store.SeekGE); ok = i.store.NextPrefix() {
		k, stored := i.store.Item()
		key, ts, err := keys.ParseData(k)
		if err != nil {
			return 0, false
		}
		if !bytes.HasPrefix(key, name) || len(key) == len(name) || key[len(name)] > keys.RowHead {
			break
		}
		_, kind := mvcc.ConversationOf(key)
		if kind == mvcc.OtherRow {
			continue
		}
		if ok = ts != 0; ok && kind == mvcc.MemberRow {
			i.held, ok = mvcc.DecryptMember(i.held[:0], i.view.o.Sealer, key, stored)
			stored = i.held
		}
		if !ok {
			return 0, false
		}
		if i.buffer = newRow(of, key, ts, stored).append(i.buffer); len(i.buffer) > limit {
			return cellHead, true
		}
		if kind == mvcc.HeadRow {
			break
		}
	}
	return cellComplete, true
}

// updateConversation applies a write of one engine key to the cell of its conversation, if that is cached.
func (ch *Change) updateConversation(key []byte, ts proto.Timestamp, op storage.Op, applied bool, buffer *[]byte) {
	of, kind := mvcc.ConversationOf(key)
	if kind == mvcc.OtherRow {
		return
	}
	ch.cache.classes[of.Class].cells.Update(key[:of.Length], func(old []byte) []byte {
		var room [stampBytesMax]byte
		switch c, ok := parseCell(old, ch.stamp.append(room[:0])); {
		case !ok || !applied || ts == 0:
			return nil
		case kind != mvcc.HeadRow && c.state != cellComplete:
			return old
		case kind == mvcc.MemberRow:
			return nil
		}
		return ch.updated(old, of, key, ts, op, buffer)
	})
}

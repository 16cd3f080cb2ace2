package mvcc

import (
	"bytes"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// IndexMending makes the index of conversations agree with the streams after a recovery, which may have left the two at
// different ages. The streams decide. It needs no key: the entries that it writes have no envelope, which nothing reads.
// It passes over items that it cannot parse, and keeps only the users of one stream in memory.
//
// A SetMembers whose intent is still on the stream's head keeps its intents, because it may have been acknowledged. Its
// users get the entries that either outcome needs. An entry too many is harmless: an inbox checks each against the stream.
//
// Call DropStale, make its writes visible to Each, and call AddMissing.
type IndexMending struct {
	// Now and Write are as in Mending.
	Now   proto.Timestamp
	Write func(engineKey, value []byte, deltaBytes int64) error
	// Each visits the stored items of a span of replicated keys in order, whatever their ranges. visit calls Each too.
	Each func(start, end []byte, visit func(engineKey, value []byte) error) error

	Added, Dropped int64 // entries so far
}

// storedKey is the intent and the newest version of a key.
type storedKey struct {
	key        []byte
	intent     intent // its start is 0 if there is none
	intentSize int
	newest     foundVersion // its ts is 0 if there is none
}

// eachKey visits the keys of a span.
func (m *IndexMending) eachKey(start, end []byte, visit func(*storedKey) error) error {
	var k storedKey
	err := m.Each(start, end, func(engineKey, value []byte) error {
		key, ts, err := keys.ParseData(engineKey)
		if err != nil {
			return err
		}
		if !bytes.Equal(key, k.key) {
			if k.key != nil {
				err = visit(&k)
			}
			k = storedKey{key: bytes.Clone(key)}
		}
		if ts == 0 {
			if in, err := parseIntent(bytes.Clone(value)); err == nil {
				k.intent, k.intentSize = in, len(value)
			}
		} else if k.newest.ts == 0 && ts <= keys.NewestVersion {
			k.newest, _ = parseStored(ts, bytes.Clone(value)) // a damaged version has no kind
		}
		return err
	})
	if err == nil && k.key != nil {
		err = visit(&k)
	}
	return err
}

func (m *IndexMending) read(key []byte) (found storedKey, err error) {
	found.key = key
	err = m.eachKey(key, append(bytes.Clone(key), 0), func(k *storedKey) error { found = *k; return nil })
	return found, err
}

// pendingUsers returns the users that the intent on a head changes, and whether each becomes a member.
func (k *storedKey) pendingUsers() map[string]bool {
	if k.intent.start == 0 || k.intent.lockOnly {
		return nil
	}
	p, err := parsePending(k.intent.version)
	if err != nil || p.members == nil {
		return nil
	}
	users := map[string]bool{}
	for pair := range slices.Chunk(p.members.rows, 2) {
		h, _, _ := parseVersion(pair[1])
		users[string(pair[0])] = h.kind == kindPut
	}
	return users
}

// put writes a version of an entry. It lies below the entry's intent, whose commit must win.
func (m *IndexMending) put(entry *storedKey, kind valueKind) error {
	ts := m.Now
	if entry.intent.start != 0 {
		ts = entry.intent.written - 1
	}
	h := header{kind: kind, start: m.Now, ahead: entry.newest.ahead.carried(ts)}
	key, value := keys.Version(entry.key, ts), h.append(nil)
	if ts == entry.newest.ts {
		return m.Write(key, value, int64(len(value)-entry.newest.size))
	}
	return m.Write(key, value, int64(len(key)+len(value)))
}

// DropStale removes the streams of which a user is no member from the user's inbox. It also removes the intents of
// transactions that can no longer change their stream.
func (m *IndexMending) DropStale(t proto.TenantID) error {
	for _, list := range []keys.List{keys.Joined, keys.Left} {
		start, end := keys.Index(t, []byte{byte(list)}), keys.Index(t, []byte{byte(list) + 1})
		err := m.eachKey(start, end, func(entry *storedKey) error {
			nameAt, ok := nameEnd(entry.key, len(start))
			if ok && nameAt == len(entry.key) {
				return m.dropCount(entry.key)
			}
			listed := list == keys.Joined && entry.newest.kind == kindPut
			if !ok || !listed && entry.intent.start == 0 {
				return nil
			}
			user := string(unescapeName(entry.key[len(start) : nameAt-2]))
			return m.checkEntry(entry, listed, user, streamKeys{keys.StreamPrefix(t, entry.key[nameAt:])})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// dropCount removes the stored length of a list, which the next join counts anew.
func (m *IndexMending) dropCount(key []byte) error {
	return m.Each(key, append(bytes.Clone(key), 0), func(k, v []byte) error { return m.Write(k, nil, -int64(len(k)+len(v))) })
}

// checkEntry is DropStale for one entry. listed says whether it is in the inbox.
func (m *IndexMending) checkEntry(entry *storedKey, listed bool, user string, s streamKeys) error {
	member, err := m.read(s.ofUser(user, keys.OfMember))
	stale := listed && (member.newest.ts == 0 || member.newest.kind == kindTombstone)
	if err != nil || !stale && entry.intent.start == 0 {
		return err
	}
	head, err := m.read(s.row(rowHead))
	if err != nil {
		return err
	}
	if entry.intent.start != 0 && entry.intent.start != head.intent.start {
		key := keys.Data(entry.key)
		if err := m.Write(key, nil, -int64(len(key)+entry.intentSize)); err != nil {
			return err
		}
		entry.intent = intent{}
	}
	if !stale || head.pendingUsers()[user] {
		return nil
	}
	m.Dropped++
	return m.put(entry, kindTombstone)
}

// streamUsers are the users of whom a stream has rows.
type streamUsers struct {
	prefix  []byte
	present map[string]bool // true for members; false for other senders and annotators, and for former members who are not erased
	pending map[string]bool // see storedKey.pendingUsers
}

func (s *streamUsers) add(part []byte, k *storedKey) {
	switch {
	case isRow(part, rowHead):
		s.pending = k.pendingUsers()
	case isMemberRow(part): // these follow the records
		if user, of, err := parseMemberRow(part); err == nil && of == keys.OfMember && k.newest.erasedAt() == 0 {
			s.present[user] = k.newest.kind == kindPut
		}
	case isAnnotation(part):
		if _, user, _ := parseAnnotationRow(part); len(user) > 0 && !k.newest.erasesAnnotation() {
			s.present[string(user)] = false
		}
	case k.newest.kind == kindRecord:
		if rec, err := recordOf(&k.newest); err == nil {
			if sender, _ := rec.id.parts(); len(sender) > 0 {
				s.present[string(sender)] = false
			}
		}
	}
}

// AddMissing enters each stream into the inboxes of its members, and into the lists by which EraseUser finds its former
// members and its other senders.
func (m *IndexMending) AddMissing(t proto.TenantID) error {
	var s streamUsers
	err := m.eachKey(keys.Replicated(t, keys.SpaceStreams, nil), keys.Replicated(t, keys.SpaceStreams+1, nil), func(k *storedKey) error {
		prefix, part, ok := splitStreamKey(k.key)
		if !ok {
			return nil
		}
		if !bytes.Equal(prefix, s.prefix) {
			if err := m.enter(t, s); err != nil {
				return err
			}
			s = streamUsers{prefix: prefix, present: map[string]bool{}}
		}
		s.add(part, k)
		return nil
	})
	if err != nil {
		return err
	}
	return m.enter(t, s)
}

// enter is AddMissing for one stream.
func (m *IndexMending) enter(t proto.TenantID, s streamUsers) error {
	onCommit := map[string]bool{} // the entries that are needed; true: only if the pending transaction commits
	for user, member := range s.pending {
		onCommit[string(listOf(!member).Entry(user, streamName(s.prefix)))] = true
	}
	for user, member := range s.present {
		onCommit[string(listOf(!member).Entry(user, streamName(s.prefix)))] = false
	}
	for _, key := range slices.Sorted(maps.Keys(onCommit)) {
		entry, err := m.read(keys.Index(t, []byte(key)))
		if err == nil && entry.newest.kind != kindPut && (!onCommit[key] || entry.intent.start == 0) {
			m.Added++
			err = m.put(&entry, kindPut)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

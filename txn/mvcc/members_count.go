package mvcc

import (
	"fmt"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file enforces MaxConversations. A key of a list of joined streams takes a place if its newest version or its intent
// is an entry. A join counts the places of a short list. A long list stores their number in a row at its prefix (I15).
//
// That row is only a shortcut. A list without one, such as a restored list, is counted by its next join.

// countedKeysMin is the number of keys, deleted ones included, from which a list gets a stored count.
const countedKeysMin = 32

// isJoinedCount reports whether a replicated key is that of a list's count.
func isJoinedCount(key []byte) bool {
	n, ok := joinedLength(key)
	return ok && n == len(key)
}

// latchJoinedLists adds a latch on the count of each list of joined streams in which the command latches a key. It
// reports whether there is any.
func (c *Command) latchJoinedLists() bool {
	latched := map[string]bool{}
	for _, s := range c.Spans {
		if n, ok := joinedLength(s.Start); ok && !latched[string(s.Start[:n])] {
			c.Spans, latched[string(s.Start[:n])] = append(c.Spans, pointSpan(s.Start[:n:n], true)), true
		}
	}
	return len(latched) > 0
}

// joinedCount is the stored count of a list. row.ts is 0 if there is none.
type joinedCount struct {
	key    []byte
	places int
	row    foundVersion
}

func (e *eval) readJoinedCount(list span) (c joinedCount, err error) {
	c.key = list.lo
	if c.row, err = e.lookup(c.key, 0); err != nil || c.row.ts == 0 {
		return c, err
	}
	if c.row.kind != kindRow || len(c.row.rest) != seqBytes {
		return c, errMalformed("count of conversations", c.row.rest)
	}
	c.places = int(decodeSeq(c.row.rest))
	return c, nil
}

// writeJoinedCount replaces a count. It writes 0 as already expired, so that garbage collection removes the row with the
// list's last tombstone. No command deletes such a version, because both would subtract its size.
func (e *eval) writeJoinedCount(c joinedCount, places int) error {
	if c.row.ts >= e.Now {
		return errTimestampOrder(e.Now, c.row.ts)
	}
	if c.row.ts != 0 && c.row.expiry == 0 {
		e.drop(keys.Version(c.key, c.row.ts), c.row.size)
	}
	h := header{kind: kindRow, start: e.Now}
	if places <= 0 {
		places, h.expiry = 0, e.Now.Physical()
	}
	e.set(keys.Version(c.key, e.Now), append(h.append(nil), encodeSeq(uint64(places))...))
	return nil
}

// joinedChanges has the counts that an evaluation has changed. A transaction may change several keys of one list, and an
// evaluation does not see its own writes. So each count is read once, and written at the end (writeJoinedCounts).
type joinedChanges struct {
	byList  map[string]*joinedChange
	inOrder []*joinedChange
}

type joinedChange struct {
	joinedCount      // places includes the changes, if known is true
	known       bool // the list has a stored count, or was counted
	long        bool // the list gets a stored count
}

// changeJoined returns the count of a list, which the caller changes. The command needs latchJoinedLists.
func (e *eval) changeJoined(list span) (*joinedChange, error) {
	if c := e.joined.byList[string(list.lo)]; c != nil {
		return c, nil
	}
	stored, err := e.readJoinedCount(list)
	if err != nil {
		return nil, err
	}
	if e.joined.byList == nil {
		e.joined.byList = map[string]*joinedChange{}
	}
	c := &joinedChange{joinedCount: stored, known: stored.row.ts != 0, long: stored.row.ts != 0}
	e.joined.byList[string(list.lo)], e.joined.inOrder = c, append(e.joined.inOrder, c)
	return c, nil
}

func (e *eval) writeJoinedCounts() error {
	for _, c := range e.joined.inOrder {
		if !c.long {
			continue
		}
		if err := e.writeJoinedCount(c.joinedCount, c.places); err != nil {
			return err
		}
	}
	return nil
}

// adjustJoined adds to the count of the list of joined streams that contains key, if there are such a list and a count.
func (e *eval) adjustJoined(key []byte, by int) error {
	list, ok := joinedSpan(key)
	if !ok || by == 0 {
		return nil
	}
	c, err := e.changeJoined(list)
	if err == nil {
		c.places += by
	}
	return err
}

// takePlace accounts for a key of the index that has no entry, and gets the intent of one. It fails if the key belongs to
// a list of joined streams that is full.
func (e *eval) takePlace(key []byte) error {
	list, ok := joinedSpan(key)
	if !ok {
		return nil
	}
	c, err := e.changeJoined(list)
	if err != nil {
		return err
	}
	if !c.known {
		places, visited, err := e.countPlaces(list)
		if err != nil {
			return err
		}
		c.places, c.known, c.long = places, true, e.Users && (visited >= countedKeysMin || fault.Buggify("count-short-list"))
	}
	if c.places++; c.places > MaxConversations {
		user, _, _ := parseIndexKey(key)
		return rpcerr.TooLarge(fmt.Sprintf("number of conversations of the user %q", user), c.places, MaxConversations)
	}
	return nil
}

// countPlaces reads a whole list. It returns the number of its places, and that of its keys.
func (e *eval) countPlaces(list span) (places, visited int, err error) {
	err = e.eachEntry(list, 0, func(_, stored []byte, f *foundVersion) (more bool, err error) {
		var in intent
		if stored != nil {
			in, err = parseIntent(stored)
		}
		if visited++; f.kind == kindPut || in.puts() {
			places++
		}
		return true, err
	})
	return places, visited, err
}

// puts reports whether the intent on a plain key or a key of the index has a value.
func (in *intent) puts() bool { return len(in.version) > 0 && valueKind(in.version[0]) == kindPut }

// settlePlace accounts for the removal of an intent on any key. written is true if the intent has become a version.
func (e *eval) settlePlace(key []byte, in *intent, written bool) error {
	if _, ok := joinedLength(key); !ok || in.puts() == written {
		return nil
	}
	last, err := e.lookup(key, 0)
	if wasEntry := last.kind == kindPut; err != nil || wasEntry == in.puts() {
		return err
	}
	return e.adjustJoined(key, -1) // a new entry was given up, or an old one deleted
}

package importer

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/vipkv/vipkv/kv/operate/importer/spill"
	"github.com/vipkv/vipkv/proto/codec"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file collects the rows of new tenants for the loader. The loader enforces fewer rules than appends do, and a tenant that it
// has begun cannot take appends. So whatever is unusual is found before, and leaves the tenant to the appends (I11).

// The name of a group is the tenant's number, one of these bytes, and a key or a conversation. That is the order of the rows.
const keyGroup, conversationGroup = 'k', 's'

// The first byte of an entry.
const (
	valueEntry   = iota // a key's value follows
	messageEntry        // the message's time as a varint, and a vipkvpb.Record
	endEntry            // the index of the preferred member as a varint, and a vipkvpb.LoadedStream with the members and the title
)

// What the store counts for an annotation and for a member, besides their names and values.
const annotationOverheadBytes, memberOverheadBytes = 64, 128

const (
	beyondLimits  unloadable = "the members, reactions or description of a chat exceed a limit of the store"
	sharedByChats unloadable = "several chats may belong to one conversation"
	repeatedIDs   unloadable = "a client id repeats in a conversation; --dry-run names the line"
)

// stage has the rows of the tenants with wayLoad.
type stage struct {
	rows    spill.Grouper
	joined  digestTable // the number of conversations, by tenant and user
	chatIDs digestTable // of the chats so far
	ended   digestTable // the conversations of these
	roots   stagedRoots

	name, entry []byte // buffers
}

func (s *stage) close() {
	s.rows.Close()
	s.joined.close()
	s.chatIDs.close()
	s.ended.close()
	s.roots.seqs.close()
}

// put adds s.entry to a group.
func (s *stage) put(t *route, kind byte, name string) error {
	s.name = append(append(binary.BigEndian.AppendUint32(s.name[:0], uint32(t.number)), kind), name...)
	t.bytes, t.stored = t.bytes+uint64(len(s.entry)), t.stored+uint64(2*(len(s.entry)+rowOverheadBytes)+len(name))
	return s.rows.Add(s.name, s.entry)
}

// parseGroup is the inverse of stage.put.
func (im *importer) parseGroup(group string) (t *route, kind byte, name string) {
	return im.ordered[binary.BigEndian.Uint32([]byte(group[:4]))], group[4], group[5:]
}

func (s *stage) addKey(t *route, key, value []byte) error {
	if len(key) > mvcc.MaxKeyBytes || len(value) > mvcc.MaxValueBytes {
		return beyondLimits
	}
	s.entry = append(append(s.entry[:0], valueEntry), value...)
	return s.put(t, keyGroup, string(key))
}

// add takes a message, or the end of a conversation.
func (s *stage) add(t *route, m message) (err error) {
	if m.members != nil {
		return s.addEnd(t, m)
	}
	cost := 0
	for _, r := range m.reactions {
		cost += annotationOverheadBytes + len(r.user) + len(r.value)
	}
	if cost > mvcc.MaxAnnotationSetBytes {
		return beyondLimits
	}
	if err := s.roots.add(t, &m); err != nil {
		return err
	}
	t.newestMs, t.stored = max(t.newestMs, m.timeMs), t.stored+2*uint64(cost)
	if s.entry, err = codec.Append(binary.AppendVarint(append(s.entry[:0], messageEntry), m.sentMs), m.record()); err != nil {
		return fmt.Errorf("%s: %w", m.where(), err)
	}
	return s.put(t, conversationGroup, m.conversation)
}

func (s *stage) addEnd(t *route, end message) (err error) {
	rows, preferred, cost := new(vipkvpb.LoadedStream), -1, 0
	if end.title != nil {
		rows.Annotation = &vipkvpb.Annotation{Value: end.title}
	}
	for _, m := range end.members {
		key, count := keyOf(t.tenant, m.User), [1]uint64{}
		if _, err := s.joined.get(key, count[:]); err != nil {
			return err
		} else if count[0] == mvcc.MaxConversations {
			t.warnings.add(end.file, end.line, fmt.Sprintf(tooManyConversations, m.User))
			continue
		} else if err := s.joined.put(key, count[0]+1); err != nil {
			return err
		}
		if m.User == end.sender {
			preferred = len(rows.Members)
		}
		rows.Members = append(rows.Members, &vipkvpb.Member{User: m.User, FirstSeq: m.FirstSeq, ReadOnly: m.ReadOnly, Data: m.Data})
		cost += memberOverheadBytes + len(m.Data) + 2*(len(end.conversation)+len(m.User))
	}
	if cost > mvcc.MaxMemberBytes {
		return beyondLimits
	}
	t.stored += 2 * uint64(cost) // a member also has a cursor, and entries in the index
	if end.mayChange {
		if err := s.ended.put(keyOf(end.conversation)); err != nil {
			return err
		}
	}
	if s.entry, err = codec.Append(binary.AppendVarint(append(s.entry[:0], endEntry), int64(preferred)), rows); err != nil {
		return fmt.Errorf("%s: %w", end.where(), err)
	}
	return s.put(t, conversationGroup, end.conversation)
}

// fileStaged is importer.file for a tenant with wayLoad. Its catalogue has only the earlier chats of the export. So the chat is filed
// as in an empty one, unless it has the id or the conversation of such a chat.
func (im *importer) fileStaged(ctx context.Context, t *route, c *chat, first message) (name string, err error) {
	s := &im.stage
	f := filing{importer: im, chat: c, first: first, put: func(key, value []byte) {
		if err == nil {
			err = s.addKey(t, key, value)
		}
	}}
	name, refusal := f.decide(ctx)
	if refusal != nil {
		return "", fmt.Errorf("%s: %w", first.where(), refusal)
	}
	expectNew := func(table *digestTable, text string) {
		found := false
		if err == nil && text != "" {
			found, err = table.get(keyOf(text), nil)
		}
		if found {
			err = sharedByChats
		}
	}
	expectNew(&s.chatIDs, c.origin.id)
	expectNew(&s.chatIDs, c.origin.mirror)
	if expectNew(&s.ended, name); err != nil {
		return "", err
	}
	for _, text := range f.warnings {
		t.warnings.add(first.file, first.line, text)
	}
	return name, s.chatIDs.put(keyOf(c.origin.id))
}

// staged describes a conversation of the stage.
type staged struct {
	reach
	end       *vipkvpb.LoadedStream // nil if it gets no members
	preferred int64                 // the index of the member for Summary.Example, or -1
}

// readStaged passes the records of a conversation to take, with their numbers. raw is optional, and sees each entry.
func readStaged(entries spill.Entries, raw func([]byte), take func(*vipkvpb.Record) error) (c staged, _ error) {
	for entry, err := range entries {
		if err != nil {
			return c, err
		} else if c.end != nil {
			return c, sharedByChats
		} else if raw != nil {
			raw(entry)
		}
		number, size := binary.Varint(entry[1:])
		if encoded := entry[1+size:]; entry[0] == endEntry {
			c.end, c.preferred = new(vipkvpb.LoadedStream), number
			err = codec.Unmarshal(encoded, c.end)
		} else {
			r := new(vipkvpb.Record)
			c.reach = reach{c.seq + 1, max(c.sentMs, uint64(max(number, 0)))}
			if err = codec.UnmarshalOwned(encoded, r); err == nil {
				r.Seq = c.seq
				err = take(r)
			}
		}
		if err != nil {
			return c, err
		}
	}
	return c, nil
}

// readValue returns the last value of a staged key.
func readValue(entries spill.Entries) (value []byte, _ error) {
	for entry, err := range entries {
		if err != nil {
			return nil, err
		}
		value = entry[1:]
	}
	return value, nil
}

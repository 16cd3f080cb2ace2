package importer

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/importer/spill"
)

// authors remembers who has written in each conversation of JSON or CSV, for Config.Members. Such a conversation ends only with
// the file, so everything lies in tables (I4).
type authors struct {
	names         nameLists
	conversations digestTable // the words below, by tenant and conversation
	messages      digestTable // their number, by tenant, conversation and author
}

// The words of authors.conversations.
const (
	authorsList  = iota // of authors.names: the tenant, the conversation, and its authors
	authorsCount        // at most membersMax
	authorsLine         // of the conversation's first message
	authorsWords
)

func (a *authors) close() {
	a.names.close()
	a.conversations.close()
	a.messages.close()
}

// noteAuthor counts a message for its sender.
func (r *reader) noteAuthor(m message) error {
	a, key := &r.seen.authors, keyOf(m.tenant, m.conversation, m.sender)
	var count [1]uint64
	known, err := a.messages.get(key, count[:])
	if err == nil {
		err = a.messages.put(key, count[0]+1)
	}
	if err != nil || known {
		return err
	}
	words := [authorsWords]uint64{authorsLine: uint64(m.line)}
	key = keyOf(m.tenant, m.conversation)
	if known, err = a.conversations.get(key, words[:]); err != nil {
		return err
	}
	var names []string
	if !known {
		names = []string{m.tenant, m.conversation}
	}
	if words[authorsCount] == membersMax {
		r.warn(m.line, fmt.Sprintf(tooManyMembers, membersMax))
	} else if m.sender != "" {
		names = append(names, m.sender)
		words[authorsCount]++
	}
	if words[authorsList], err = a.names.extend(words[authorsList], names); err != nil {
		return err
	}
	return a.conversations.put(key, words[:]...)
}

// passAuthors ends each conversation of noteAuthor, with its authors as members. The end's sender has written the most.
func (r *reader) passAuthors() error {
	a := &r.seen.authors
	return a.conversations.each(func(_ digest, words []uint64) error {
		names, err := a.names.read(words[authorsList])
		if err != nil {
			return err
		}
		end := message{file: r.file, line: int(words[authorsLine]), tenant: names[0], conversation: names[1]}
		var most, count [1]uint64
		for _, user := range names[2:] {
			if _, err := a.messages.get(keyOf(end.tenant, end.conversation, user), count[:]); err != nil {
				return err
			} else if count[0] > most[0] {
				end.sender, most = user, count
			}
			end.members = append(end.members, client.Member{User: user, FirstSeq: 1})
		}
		if end.members == nil {
			r.warn(end.line, noMembers)
			return nil
		}
		slices.SortFunc(end.members, func(a, b client.Member) int { return strings.Compare(a.User, b.User) })
		return r.emit(end)
	})
}

// nameLists holds linked lists of names in bounded memory. A list is the offset of its last element plus 1, and 0 is the empty list.
// An element is the list before it, and a name.
type nameLists struct{ spool spill.Spool }

// extend returns a list with further names at its end.
func (l *nameLists) extend(list uint64, names []string) (uint64, error) {
	for _, name := range names {
		offset, err := l.spool.Write(append(binary.AppendUvarint(nil, list), name...))
		if err != nil {
			return 0, err
		}
		list = uint64(offset) + 1
	}
	return list, nil
}

// read returns the names of a list, in the order in which they were added.
func (l *nameLists) read(list uint64) (names []string, err error) {
	for element, linkBytes := []byte(nil), 0; list != 0; {
		if element, _, err = l.spool.Read(int64(list-1), element); err != nil {
			return nil, err
		}
		list, linkBytes = binary.Uvarint(element)
		names = append(names, string(element[linkBytes:]))
	}
	slices.Reverse(names)
	return names, nil
}

func (l *nameLists) close() { l.spool.Close() }

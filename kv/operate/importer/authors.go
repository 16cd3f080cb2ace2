package importer

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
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

// nameLists holds linked lists of names in bounded memory: all but the newest names lie in a temporary file. A list is the
// offset at which its last element ends, and 0 is the empty list. An element is a name, its length, and the list before it.
type nameLists struct {
	file    *os.File // nil until newest has first outgrown tableMemoryBytes
	written uint64   // the length of the file
	newest  []byte   // what follows the file
}

// extend returns a list with further names at its end.
func (l *nameLists) extend(list uint64, names []string) (_ uint64, err error) {
	for _, name := range names {
		l.newest = binary.LittleEndian.AppendUint16(append(l.newest, name...), uint16(len(name)))
		l.newest = binary.LittleEndian.AppendUint64(l.newest, list)
		list = l.written + uint64(len(l.newest))
	}
	if len(l.newest) < tableMemoryBytes {
		return list, nil
	}
	if l.file == nil {
		if l.file, err = temporaryFile(0); err != nil {
			return 0, tableError(err)
		}
	}
	_, err = l.file.Write(l.newest)
	l.written, l.newest = l.written+uint64(len(l.newest)), l.newest[:0]
	return list, tableError(err)
}

// read returns the names of a list, in the order in which they were added.
func (l *nameLists) read(list uint64) (names []string, err error) {
	for link := make([]byte, 2+8); list != 0; list = binary.LittleEndian.Uint64(link[2:]) {
		if err := l.readBefore(list, link); err != nil {
			return nil, err
		}
		name := make([]byte, binary.LittleEndian.Uint16(link))
		if err := l.readBefore(list-uint64(len(link)), name); err != nil {
			return nil, err
		}
		names = append(names, string(name))
	}
	slices.Reverse(names)
	return names, nil
}

// readBefore fills p with the part of an element that ends at an offset.
func (l *nameLists) readBefore(end uint64, p []byte) (err error) {
	if at := end - uint64(len(p)); at >= l.written {
		copy(p, l.newest[at-l.written:])
	} else {
		_, err = l.file.ReadAt(p, int64(at))
	}
	return tableError(err)
}

func (l *nameLists) close() {
	if l.file != nil {
		_ = l.file.Close() // its content is not needed
	}
}

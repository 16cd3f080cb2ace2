package importer

import (
	"cmp"
	"container/heap"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has what the exports of Slack and Telegram share.

const (
	// sortBytesMax is how much of a conversation is held back to sort it. Neither product writes messages strictly by time.
	sortBytesMax = 24 << 20
	// The limits of the store.
	membersMax     = 100_000
	memberBytesMax = 256

	tooManyMembers = "the conversation has more than %d members; the others are left out"
	noMembers      = "the conversation has no members, so it is in nobody's inbox"
)

// entry is an object of an export that waits for its turn.
type entry struct {
	micros int64 // the time of its message, since 1970
	rank   int64 // orders the entries of one time; then comes the order of the file
	number int
	file   string
	line   int
	raw    []byte
}

func (e *entry) memoryBytes() int { return cap(e.raw) + 128 }

// entries is a heap with the oldest entry first.
type entries []*entry

func (h entries) Len() int      { return len(h) }
func (h entries) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h entries) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].micros, h[j].micros), cmp.Compare(h[i].rank, h[j].rank), cmp.Compare(h[i].number, h[j].number)) < 0
}
func (h *entries) Push(e any) { *h = append(*h, e.(*entry)) }
func (h *entries) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return e
}

// chat reads one conversation of an export. It passes on the messages in the order of their times, and then the members.
type chat struct {
	r    *reader
	name string
	// convert passes on the messages of the entries that have one time.
	convert  func(sameTime []*entry) error
	members  map[string]string // the names of the members, by user
	left     *departures
	readOnly bool
	origin   origin
	users    map[string]bool // the members, and the senders of the held entries
	filed    bool            // name is final; see importer.file

	// removeQuotes takes other users' content out of a post, and reports whether there was any (I8).
	removeQuotes    func(p *post) bool
	readReaction    reactionReader
	former          chatEntry // what the catalogue had before this run
	namedAfterUsers bool

	held      entries
	heldBytes int
	count     int     // of the entries so far
	passed    int64   // the time of the entries that were converted last
	last      message // the last one that was passed on, without its body
}

// newChat begins a conversation. Its messages keep their times, unless the configuration says otherwise.
func (r *reader) newChat(name string) *chat {
	r.times = cmp.Or(r.times, TimesOriginal)
	return &chat{r: r, name: name, members: make(map[string]string), users: make(map[string]bool),
		left: &departures{users: make(map[string]bool), names: make(map[string]bool)}}
}

// needTenant fails unless the configuration names the tenant, as no export does.
func (r *reader) needTenant(what string) error {
	if r.tenant == "" {
		return &Error{Invalid, "this is " + what + ", which names no tenant", "give --tenant NAME"}
	}
	return nil
}

// add takes an object that begins on a line of the current file.
func (c *chat) add(line int, raw []byte, micros, rank int64) error {
	if tooDeep(raw) {
		return c.r.malformed(line, "the message has more than %d levels of objects and arrays", depthMax)
	}
	e := &entry{micros, rank, c.count, c.r.file, line, slices.Clone(raw)}
	heap.Push(&c.held, e)
	c.count, c.heldBytes = c.count+1, c.heldBytes+e.memoryBytes()
	return c.release(sortBytesMax)
}

// release converts the oldest entries until the others take at most keepBytes.
func (c *chat) release(keepBytes int) error {
	defer func(file string) { c.r.file = file }(c.r.file)
	for c.heldBytes > keepBytes {
		var sameTime []*entry
		for c.passed = c.held[0].micros; len(c.held) > 0 && c.held[0].micros == c.passed; {
			e := heap.Pop(&c.held).(*entry)
			sameTime, c.heldBytes = append(sameTime, e), c.heldBytes-e.memoryBytes()
		}
		if err := c.convert(sameTime); err != nil {
			return err
		}
	}
	return nil
}

// fieldsOf returns the fields of an entry. Errors and warnings name its file from now on.
func (c *chat) fieldsOf(e *entry) (fieldSet, error) {
	c.r.file = e.file
	return c.r.fieldSet(e.line, e.raw)
}

// post is a message of an export.
type post struct {
	id, sender, from, text string
	richText               string // in place of an empty text; earlier imports have stored none
	further                fieldSet
	thread                 thread
	fromEdit               bool      // see message.fromEdit
	verbatimTime           time.Time // optional: the time without regard to other messages; see message.verbatim
}

// pass makes a message of a post.
func (c *chat) pass(e *entry, p post) error {
	r, at := c.r, time.UnixMicro(e.micros)
	m := message{file: e.file, line: e.line, tenant: r.tenant, conversation: c.name, clientID: p.id, sender: p.sender,
		sentMs: at.UnixMilli(), mayChange: true, fromEdit: p.fromEdit, thread: p.thread}
	if err := r.checkNames(m); err != nil {
		return err
	}
	if err := c.setBody(&m, p); err != nil {
		return r.malformed(e.line, "%v", err)
	}
	if err := c.fileOnce(m); err != nil {
		return err
	}
	m.conversation = c.name
	c.last = m
	c.last.body, c.last.verbatim, c.last.withReactors, c.last.reactions = nil, nil, nil, nil
	return r.pass(m, at)
}

// fileOnce replaces c.name by that of the chat's conversation, when the first message is passed on.
func (c *chat) fileOnce(first message) (err error) {
	if c.filed || c.r.fileChat == nil || c.origin.id == "" && c.origin.idInName {
		return nil
	}
	if c.filed = true; c.r.times == TimesOriginal {
		first.timeMs = first.sentMs
	}
	c.name, err = c.r.fileChat(c, first)
	return err
}

// meet adds a user to c.users.
func (c *chat) meet(user string) {
	if user != "" && len(user) <= userBytesMax && len(c.users) < membersMax {
		c.users[user] = true
	}
}

// join makes a user a member. name may be empty.
func (c *chat) join(line int, user, name string) {
	known, isMember := c.members[user]
	switch {
	case user == "" || len(user) > userBytesMax:
	case !isMember && len(c.members) == membersMax:
		c.r.warn(line, fmt.Sprintf(tooManyMembers, membersMax))
	default:
		c.members[user] = shortName(cmp.Or(name, known))
		c.meet(user)
	}
}

// shortName cuts a name to what a member's data holds.
func shortName(name string) string {
	if len(name) <= memberBytesMax {
		return name
	}
	return strings.Clone(strings.ToValidUTF8(name[:memberBytesMax], ""))
}

// end passes on the remaining messages, the title and the members. The conversation is listed on a line of the current file.
func (c *chat) end(line int) error {
	if err := c.release(0); err != nil {
		return err
	}
	if c.last.line == 0 && len(c.r.problems) == 0 {
		c.r.warn(line, "the conversation has no messages, and is left out")
	}
	if c.last.line == 0 || len(c.r.problems) > 0 {
		return nil
	}
	if len(c.members) == 0 {
		c.r.warn(line, noMembers)
	}
	m := c.last
	m.members, m.left = make([]client.Member, 0, len(c.members)), c.left
	c.addTitle(line, &m)
	for _, user := range slices.Sorted(maps.Keys(c.members)) {
		m.members = append(m.members, client.Member{User: user, FirstSeq: 1, ReadOnly: c.readOnly, Data: []byte(c.members[user])})
	}
	return c.r.emit(m)
}

// fieldSet has the fields of a JSON object, by name.
type fieldSet map[string]field

// fieldSet splits a valid JSON object. It ignores an empty string that repeats a field, because Telegram writes such a
// second "text" in some service messages.
func (r *reader) fieldSet(line int, raw []byte) (fieldSet, error) {
	fields := splitObject(raw)
	set := make(fieldSet, len(fields))
	for _, f := range fields {
		if _, twice := set[f.name]; !twice {
			set[f.name] = f
		} else if string(f.raw) != `""` {
			return nil, r.malformed(line, "field %.80q appears twice", f.name)
		}
	}
	return set, nil
}

// text returns a string or the digits of a whole number, and "" for anything else.
func (s fieldSet) text(name string) string {
	text, _ := s[name].string()
	return text
}

// object returns the fields of a nested object, and none for anything else.
func (s fieldSet) object(name string) fieldSet {
	set := fieldSet{}
	if raw := s[name].raw; len(raw) > 0 && raw[0] == '{' {
		for _, f := range splitObject(raw) {
			set[f.name] = f
		}
	}
	return set
}

// texts returns the strings of an array, with "" for a null. ok is false for anything else.
func (s fieldSet) texts(name string) (list []string, ok bool) {
	err := json.Unmarshal(s[name].raw, &list)
	return list, err == nil && list != nil
}

// without removes fields, and returns s.
func (s fieldSet) without(names ...string) fieldSet {
	for _, name := range names {
		delete(s, name)
	}
	return s
}

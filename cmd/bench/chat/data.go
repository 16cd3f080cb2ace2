package chat

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
)

const (
	// PageMessages is the number of messages that a user reads on opening a conversation.
	PageMessages = 50

	members           = 4  // of each conversation
	userConversations = 10 // the mean number of conversations of a user
	unreadMax         = 5  // after the load, a member has up to this many unread messages
	headerBytes       = 16 // of a body: the conversation, the sender and the message's id
)

// Size says how much data there is.
type Size struct {
	Tenants       int `json:"tenants"`
	Conversations int `json:"conversations"` // of all tenants
	History       int `json:"history"`       // the mean number of messages in a conversation, before the first send
}

// Validate checks that data of this size can be made.
func (s Size) Validate() error {
	const messagesMax = 1_000_000_000
	switch {
	case s.Tenants < 1 || s.Conversations < s.Tenants:
		return fmt.Errorf("%d tenants and %d conversations: there must be a tenant, and a conversation for each",
			s.Tenants, s.Conversations)
	case s.History < 1 || s.History > messagesMax/s.Conversations:
		return fmt.Errorf("a history of %d messages: it must be at least 1, and at most %d in all conversations",
			s.History, messagesMax)
	}
	return nil
}

// Data is the content of a store after the load. It is immutable.
type Data struct {
	Tenants       []*Tenant       // by ID, the largest first
	Conversations []*Conversation // by ID, which is in the order of the tenants
	Messages      uint64          // the number of messages in the history
	Bytes         int64           // the size of their bodies
	texts         [][]byte
}

// Tenant is one customer's application.
type Tenant struct {
	ID            int
	Conversations []*Conversation
	Messages      uint64
}

// Conversation is a sequence of messages, numbered from 1 without gaps.
type Conversation struct {
	ID      int // unique among all tenants
	Tenant  *Tenant
	Members [members]*User
	History uint64 // the number of messages that the load writes; at least 1
	firstID uint64 // the id of message 1; the messages of the history have consecutive ids
}

// User is a member of conversations of one tenant. A user has a cursor in each: the number of the last message read.
type User struct {
	ID            int // unique within the tenant
	Tenant        *Tenant
	Conversations []*Conversation // ordered by ID
}

// NewData makes the data of a valid size. The size of a tenant is inversely proportional to its rank. Within a tenant,
// the share x of the conversations that are longest has the cube root of x of all messages.
func NewData(s Size, texts [][]byte) *Data {
	d, r := &Data{texts: texts}, rand.New(rand.NewPCG(2, 2))
	harmonic := make([]float64, s.Tenants)
	for i, sum := 0, 0.0; i < s.Tenants; i++ {
		sum += 1 / float64(i+1)
		harmonic[i] = sum
	}
	for i := range s.Tenants {
		end := i + 1 + int(math.Round(float64(s.Conversations-s.Tenants)*harmonic[i]/harmonic[s.Tenants-1]))
		d.addTenant(r, end-len(d.Conversations), s.History)
	}
	for id := range d.Messages {
		d.Bytes += int64(headerBytes + len(d.text(id)))
	}
	return d
}

func (d *Data) addTenant(r *rand.Rand, conversations, history int) {
	t := &Tenant{ID: len(d.Tenants)}
	users := make([]*User, max(members, conversations*members/userConversations))
	for i := range users {
		users[i] = &User{ID: i, Tenant: t}
	}
	upTo := func(rank int) uint64 { // the messages of the longest conversations
		return uint64(math.Round(float64(conversations*history) * math.Cbrt(float64(rank)/float64(conversations))))
	}
	// The ranks are shuffled, so that busy conversations are not neighbours.
	for _, rank := range r.Perm(conversations) {
		c := &Conversation{ID: len(d.Conversations), Tenant: t, History: max(1, upTo(rank+1)-upTo(rank)), firstID: d.Messages}
		for i := 0; i < members; {
			if u := users[r.IntN(len(users))]; !slices.Contains(c.Members[:i], u) {
				c.Members[i], u.Conversations = u, append(u.Conversations, c)
				i++
			}
		}
		t.Conversations, d.Conversations = append(t.Conversations, c), append(d.Conversations, c)
		t.Messages += c.History
		d.Messages += c.History
	}
	d.Tenants = append(d.Tenants, t)
}

// TextsDigest identifies the texts of the messages.
func (d *Data) TextsDigest() string {
	h := sha256.New()
	for _, text := range d.texts {
		fmt.Fprintf(h, "%d:%s", len(text), text)
	}
	return fmt.Sprintf("%.8x", h.Sum(nil))
}

// inOrderOfTime yields the conversation and the number of each message of the history. All conversations are active
// during the whole time, so their messages interleave at random.
func (d *Data) inOrderOfTime() iter.Seq2[*Conversation, uint64] {
	return func(yield func(*Conversation, uint64) bool) {
		last := make([]uint64, len(d.Conversations))
		for _, id := range rand.New(rand.NewPCG(3, 3)).Perm(int(d.Messages)) {
			c := d.holder(uint64(id))
			if last[c.ID]++; !yield(c, last[c.ID]) {
				return
			}
		}
	}
}

// holder returns the conversation of the message of the history that has the given id.
func (d *Data) holder(id uint64) *Conversation {
	return d.Conversations[sort.Search(len(d.Conversations), func(i int) bool { return d.Conversations[i].firstID > id })-1]
}

// draw returns a conversation, and the index of one of its members. Conversations are as busy as they are long.
func (d *Data) draw(r *rand.Rand) (c *Conversation, member int) {
	return d.holder(r.Uint64N(d.Messages)), r.IntN(members)
}

func (d *Data) text(id uint64) []byte { return d.texts[id%uint64(len(d.texts))] }

// body returns the body of a message. Its header lets a reader check it.
func (d *Data) body(c *Conversation, from *User, id uint64) []byte {
	text := d.text(id)
	b := binary.BigEndian.AppendUint32(make([]byte, 0, headerBytes+len(text)), uint32(c.ID))
	b = binary.BigEndian.AppendUint32(b, uint32(from.ID))
	return append(binary.BigEndian.AppendUint64(b, id), text...)
}

// parseHeader returns the ids of the conversation and the message in a body of at least headerBytes.
func parseHeader(body []byte) (conversation int, id uint64) {
	return int(binary.BigEndian.Uint32(body)), binary.BigEndian.Uint64(body[8:])
}

// history returns the body of the message of c's history that has the given number.
func (d *Data) history(c *Conversation, number uint64) []byte {
	return d.body(c, c.Members[number%members], c.firstID+number-1)
}

// cursor returns the cursor that the load writes for the member with the given index.
func (c *Conversation) cursor(member int) uint64 {
	return c.History - min(c.History, uint64((c.ID+member)%(unreadMax+1)))
}

package size_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	members     = 4
	inboxLength = 10
	pageLength  = 20
	largeBytes  = 64 << 10
)

// chat is a set of conversations of one tenant, whose loaded messages follow from their numbers.
type chat struct {
	*client.Client
	tenant, prefix string
	rooms          int      // a multiple of inboxLength
	length         int      // the loaded messages of each room
	texts          [][]byte // nil: each message has largeBytes random bytes
}

func (c *chat) room(i int) string { return fmt.Sprintf("%s/%08d", c.prefix, i) }

// user returns a member of a room. Each user is in inboxLength rooms, which lie far apart.
func (c *chat) user(room, member int) string {
	users := c.rooms / inboxLength
	member %= members
	return fmt.Sprintf("%s%d%07d", c.prefix, member, (room+member*(room/users))%users)
}

// message returns the loaded message with a sequence number. The first one creates the conversation, and has no sender.
func (c *chat) message(room, seq int) (r client.Record) {
	draw := rand.NewPCG(uint64(room), uint64(seq))
	if r.ClientID = fmt.Sprintf("%020d", draw.Uint64()); seq > 1 {
		r.Sender = c.user(room, seq)
	}
	if c.texts != nil {
		r.Body = c.texts[draw.Uint64()%uint64(len(c.texts))]
	} else {
		r.Body = make([]byte, largeBytes)
		_, _ = rand.NewChaCha8(sha256.Sum256([]byte(c.tenant + r.ClientID))).Read(r.Body) // never fails
	}
	return r
}

func (c *chat) shuffled(seed int) []int { return rand.New(rand.NewPCG(1, uint64(seed))).Perm(c.rooms) }

// eachRoom calls do for all rooms, several at a time, until one fails.
func (c *chat) eachRoom(ctx context.Context, do func(room int) error) error {
	g, running := errgroup.WithContext(ctx)
	if g.SetLimit(64); c.texts == nil {
		g.SetLimit(4)
	}
	for i := 0; i < c.rooms && running.Err() == nil; i++ {
		g.Go(func() error { return do(i) })
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("tenant %s: %w", c.tenant, err)
	}
	return ctx.Err()
}

func (c *chat) heads(ctx context.Context) (map[string]client.Head, error) {
	heads := map[string]client.Head{}
	for s, err := range c.Streams(ctx, c.prefix) {
		if err != nil {
			return nil, err
		}
		heads[s.Name] = s.Head
	}
	return heads, nil
}

// create makes the missing conversations.
func (c *chat) create(ctx context.Context) error {
	heads, err := c.heads(ctx)
	if err != nil {
		return err
	}
	return c.eachRoom(ctx, func(room int) error {
		if heads[c.room(room)].Members == members {
			return nil
		}
		changes := client.MemberChanges{Record: new(c.message(room, 1)), ExpectLastSeq: new(uint64(0))}
		for m := range members {
			changes.Set = append(changes.Set, client.Member{User: c.user(room, m), FirstSeq: 1})
		}
		return failure(c.SetMembers(ctx, c.room(room), changes))
	})
}

// fill adds the missing messages in the order of time: each round gives every room two thirds of those that it still lacks.
// So the old messages, which compactions would have joined anyway, come in cheap batches, and each room's latest page is
// spread over the store's levels. Large messages are ballast, and come in one round.
func (c *chat) fill(ctx context.Context) error {
	heads, err := c.heads(ctx)
	for have := 1; have < c.length && err == nil; {
		round, batch := min(*burst, (2*(c.length-have)+2)/3), 256
		if c.texts == nil {
			round, batch = c.length-have, 1<<20/largeBytes
		}
		order := c.shuffled(have)
		err = c.eachRoom(ctx, func(room int) (err error) {
			if round < pageLength {
				room = order[room]
			}
			for last := max(have, int(heads[c.room(room)].LastSeq)); last < have+round && err == nil; last += batch {
				records := make([]client.Record, min(batch, have+round-last))
				for i := range records {
					records[i] = c.message(room, last+1+i)
				}
				_, err = c.Import(ctx, c.room(room), records, client.AppendOptions{ExpectLastSeq: new(uint64(last))})
			}
			return err
		})
		have += round
	}
	return err
}

// A call is what a member does in a room.
type call func(ctx context.Context, room int) error

func (c *chat) page(ctx context.Context, room int) error {
	page, err := c.HistoryPage(ctx, c.room(room), c.user(room, 0), client.HistoryOptions{Reverse: true, Limit: pageLength})
	if err == nil && len(page.Records) != pageLength {
		err = fmt.Errorf("a page of %s has %d messages", c.room(room), len(page.Records))
	}
	return err
}

func (c *chat) inbox(ctx context.Context, room int) error {
	page, err := c.InboxPage(ctx, c.user(room, room/inboxLength), client.InboxOptions{LastRecords: true})
	if err == nil && len(page.Conversations) != inboxLength {
		err = fmt.Errorf("an inbox has %d conversations", len(page.Conversations))
	}
	return err
}

func (c *chat) send(ctx context.Context, room int) error { return failure(c.sendNew(ctx, room)) }

// sendNew sends a message, and returns it as it must be stored.
func (c *chat) sendNew(ctx context.Context, room int) (client.Record, error) {
	r := c.message(room, c.length+1+rand.IntN(1<<60))
	sent, err := c.Send(ctx, c.room(room), r.Sender, client.Record{ClientID: r.ClientID, Body: r.Body}, client.SendOptions{})
	r.Seq, r.Version = sent.Seq, sent.Version
	return r, err
}

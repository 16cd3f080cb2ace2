package scale

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	valueBytes, bodyBytes = 256, 128
	roomMembers           = 2
	roomsOfUser           = 10 // on average
)

func key(i int) []byte  { return fmt.Appendf(nil, "k/%09d", i) }
func room(i int) string { return fmt.Sprintf("room/%06d", i) }
func user(i int) string { return fmt.Sprintf("u%06d", i) }

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = crand.Read(b) // never fails
	return b
}

func (c *Cluster) users() int { return max(1, c.cfg.Rooms/roomsOfUser) * roomMembers }

// member returns the nth member of conversation i. The members are chosen independently, and are the same in each run.
func (c *Cluster) member(i, n int) int {
	return n + roomMembers*rand.New(rand.NewPCG(uint64(i), uint64(n))).IntN(c.users()/roomMembers)
}

// Get reads a random key.
func (c *Cluster) Get(ctx context.Context, _ measure.Call) error {
	_, err := c.client.Get(ctx, key(rand.IntN(c.cfg.Keys)))
	return err
}

// Put overwrites a random key.
func (c *Cluster) Put(ctx context.Context, _ measure.Call) error {
	_, err := c.client.Put(ctx, key(rand.IntN(c.cfg.Keys)), random(valueBytes), client.PutOptions{})
	return err
}

// Commit overwrites random keys in two different ranges, in one transaction.
func (c *Cluster) Commit(ctx context.Context, call measure.Call) error {
	var txn client.Transaction
	r := rand.New(rand.NewPCG(uint64(call.N), 1)) // conflicts are costly, so each run must have the same ones
	first := r.IntN(c.cfg.Ranges)
	for _, part := range []int{first, (first + 1 + r.IntN(c.cfg.Ranges-1)) % c.cfg.Ranges} {
		i := c.firstOf(part) + r.IntN(c.cfg.Keys/c.cfg.Ranges)
		txn.Mutations = append(txn.Mutations, client.Mutation{Key: key(i), Value: random(valueBytes)})
	}
	_, err := c.client.Commit(ctx, txn)
	return err
}

// Inbox reads the inbox of a random user.
func (c *Cluster) Inbox(ctx context.Context, _ measure.Call) error {
	_, err := c.client.InboxPage(ctx, user(rand.IntN(c.users())), client.InboxOptions{})
	return err
}

// Send sends a message to a random conversation.
func (c *Cluster) Send(ctx context.Context, call measure.Call) error {
	i, body := rand.IntN(c.cfg.Rooms), random(bodyBytes)
	sent, err := c.client.Send(ctx, room(i), user(c.member(i, 0)), client.Record{Body: body}, client.SendOptions{})
	if err == nil && c.online != nil {
		for n := range roomMembers {
			c.online.ledger.Acknowledged(copyOf{user(c.member(i, n)), room(i)}, sent.Seq, body, call.Due)
		}
	}
	return err
}

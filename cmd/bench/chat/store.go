package chat

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
)

// Store is the storage layer of a chat server on one system. All methods may be called concurrently.
type Store interface {
	// Load writes the history and the cursors of a tenant. After each batch, it passes the number of its messages to done.
	Load(ctx context.Context, t *Tenant, done func(messages int)) error
	// Loaded is called once, after all tenants were loaded.
	Loaded(ctx context.Context) error
	// Send gives a message the conversation's next number and stores it, unless its client id is known. It also raises the
	// sender's cursor to that number. It returns the number when both are synced on two copies. A stranger gets ErrNotMember.
	Send(ctx context.Context, m Outgoing) (number uint64, err error)
	// Latest returns the newest PageMessages messages of a conversation, the oldest first.
	Latest(ctx context.Context, c *Conversation) ([]Message, error)
	// History is like Latest, but returns messages only if u is a member of c.
	History(ctx context.Context, c *Conversation, u *User) ([]Message, error)
	// Unread finds a user's conversations by their cursors, and returns the position in each, in any order.
	Unread(ctx context.Context, u *User) ([]Position, error)
	// Follow subscribes to the new messages of all tenants, and returns once the subscriptions have begun. Until ctx ends,
	// goroutines of g pass the messages to deliver. A goroutine whose subscription fails returns the error.
	Follow(ctx context.Context, g *errgroup.Group, deliver func(Message)) error
	Close()
}

// PastStore is a Store with the reads that decrypt the most old messages.
type PastStore interface {
	// Previews is like Store.Unread, but also sets Position.Preview.
	Previews(ctx context.Context, u *User) ([]Position, error)
	// Before returns to a member the PageMessages messages before a number, the oldest first.
	Before(ctx context.Context, c *Conversation, u *User, number uint64) ([]Message, error)
}

// ErrNotMember is the error of a send to a conversation of others.
var ErrNotMember = errors.New("the sender is no member of the conversation")

// Outgoing is a message to send.
type Outgoing struct {
	To       *Conversation
	From     *User
	ClientID string // unique for each message
	Body     []byte
}

// Message is a stored message.
type Message struct {
	Number uint64
	Body   []byte
}

// Position is a user's position in a conversation. Last minus Cursor is the number of unread messages.
type Position struct {
	Conversation int
	Last, Cursor uint64
	Preview      []byte // the body of the last message
}

const (
	loaders = 8 // the number of tenants that are loaded at a time
	// loadTimeout bounds one batch of the load with its retries. A system may stall while it compacts.
	loadTimeout = 3 * time.Minute
)

// Load writes d into s, and passes the number of messages of each batch to done, from several goroutines.
func Load(ctx context.Context, s Store, d *Data, done func(messages int)) error {
	g, loading := errgroup.WithContext(ctx)
	g.SetLimit(loaders)
	for _, t := range d.Tenants {
		g.Go(func() error {
			if err := s.Load(loading, t, done); err != nil {
				return fmt.Errorf("load tenant %d: %w", t.ID, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return s.Loaded(ctx)
}

// batcher collects items, and writes them whenever it has size of them.
type batcher[T any] struct {
	size  int
	write func([]T) error
	items []T
	err   error // of the first write that failed; later items are dropped
}

func (b *batcher[T]) add(item T) {
	if b.items = append(b.items, item); len(b.items) >= b.size {
		_ = b.flush() // the last flush returns the error
	}
}

// flush writes the remaining items, and returns the first error of any write.
func (b *batcher[T]) flush() error {
	if b.err == nil && len(b.items) > 0 {
		b.err = b.write(b.items)
	}
	b.items = nil
	return b.err
}

package chat

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
)

const (
	etcdBatch        = 128 // the operations that etcd allows in a transaction
	etcdNumberDigits = 10  // a message's key ends with its number
)

// Etcd is a Store with a prefix of keys for each tenant:
//
//	TENANT/m/CONVERSATION/NUMBER    a message
//	TENANT/h/CONVERSATION           the number of the last message
//	TENANT/i/CONVERSATION/USER/ID   the number of the user's message with this client id
//	TENANT/c/USER/CONVERSATION      the cursor, which only a member has
type Etcd struct {
	data *Data
	cl   *clientv3.Client
}

// NewEtcd returns a store that owns cl.
func NewEtcd(d *Data, cl *clientv3.Client) *Etcd { return &Etcd{d, cl} }

func etcdMessages(c *Conversation) string { return fmt.Sprintf("%d/m/%08d/", c.Tenant.ID, c.ID) }
func etcdHead(t *Tenant, id int) string   { return fmt.Sprintf("%d/h/%08d", t.ID, id) }
func etcdCursors(u *User) string          { return fmt.Sprintf("%d/c/%08d/", u.Tenant.ID, u.ID) }
func etcdCursor(u *User, c *Conversation) string {
	return fmt.Sprintf("%s%08d", etcdCursors(u), c.ID)
}
func etcdNumber(n uint64) string { return fmt.Sprintf("%0*d", etcdNumberDigits, n) }

func etcdMessage(key, value []byte) (Message, error) {
	n, err := strconv.ParseUint(string(key[max(0, len(key)-etcdNumberDigits):]), 10, 64)
	return Message{n, value}, err
}

// etcdNumberAt returns the number in the key that operation i of a transaction has read, or 0 if the key does not exist.
func etcdNumberAt(r *clientv3.TxnResponse, i int) (uint64, error) {
	found := r.Responses[i].GetResponseRange().Kvs
	if len(found) == 0 {
		return 0, nil
	}
	return strconv.ParseUint(string(found[0].Value), 10, 64)
}

// Load implements Store.
func (s *Etcd) Load(ctx context.Context, t *Tenant, done func(int)) error {
	b := batcher[clientv3.Op]{size: etcdBatch, write: func(puts []clientv3.Op) error {
		return observe.WaitFor(ctx, loadTimeout, "write a batch", func() (string, error) {
			if _, err := s.cl.Txn(ctx).Then(puts...).Commit(); err != nil {
				return err.Error(), ctx.Err()
			}
			return "", nil
		})
	}}
	for _, c := range t.Conversations {
		prefix := etcdMessages(c)
		for n := range c.History {
			b.add(clientv3.OpPut(prefix+etcdNumber(n+1), string(s.data.history(c, n+1))))
		}
		b.add(clientv3.OpPut(etcdHead(t, c.ID), etcdNumber(c.History)))
		for i, u := range c.Members {
			b.add(clientv3.OpPut(etcdCursor(u, c), etcdNumber(c.cursor(i))))
		}
		done(int(c.History))
	}
	return b.flush()
}

// Loaded implements Store.
func (s *Etcd) Loaded(context.Context) error { return nil }

// MarksAsRead implements Store.
func (s *Etcd) MarksAsRead() bool { return true }

// Send implements Store. It assumes that the sender has seen the last message, and then needs one transaction. Otherwise
// that transaction reads the last number for the next attempt.
func (s *Etcd) Send(ctx context.Context, m Outgoing) (uint64, error) {
	head, cursor := etcdHead(m.To.Tenant, m.To.ID), etcdCursor(m.From, m.To)
	id := fmt.Sprintf("%d/i/%08d/%08d/%s", m.To.Tenant.ID, m.To.ID, m.From.ID, m.ClientID)
	isMember := clientv3.Compare(clientv3.Version(cursor), ">", 0)
	for last := m.Seen; ; {
		next := etcdNumber(last + 1)
		r, err := s.cl.Txn(ctx).
			If(clientv3.Compare(clientv3.Value(head), "=", etcdNumber(last)), clientv3.Compare(clientv3.Version(id), "=", 0), isMember).
			Then(clientv3.OpPut(etcdMessages(m.To)+next, string(m.Body)), clientv3.OpPut(head, next), clientv3.OpPut(id, next),
				clientv3.OpPut(cursor, next)).
			Else(clientv3.OpGet(id), clientv3.OpGet(head), clientv3.OpGet(cursor, clientv3.WithCountOnly())).
			Commit()
		if err != nil {
			return 0, err
		}
		if r.Succeeded {
			return last + 1, nil
		}
		if known, err := etcdNumberAt(r, 0); known != 0 || err != nil {
			return known, err
		}
		if r.Responses[2].GetResponseRange().Count == 0 {
			return 0, ErrNotMember
		}
		if last, err = etcdNumberAt(r, 1); err != nil {
			return 0, err
		}
	}
}

// Latest implements Store with one range that begins a page before seen. A range in descending order with a limit would
// make etcd read and sort the whole conversation.
func (s *Etcd) Latest(ctx context.Context, c *Conversation, seen uint64) ([]Message, error) {
	prefix := etcdMessages(c)
	r, err := s.cl.Get(ctx, prefix+etcdNumber(seen-min(seen, PageMessages)+1), clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)))
	if err != nil {
		return nil, err
	}
	page := make([]Message, len(r.Kvs))
	for i, kv := range r.Kvs {
		if page[i], err = etcdMessage(kv.Key, kv.Value); err != nil {
			return nil, err
		}
	}
	return lastPage(page), nil
}

// Unread implements Store with a range of cursors and a transaction that reads the last numbers.
func (s *Etcd) Unread(ctx context.Context, u *User) ([]Position, error) {
	prefix := etcdCursors(u)
	cursors, err := s.cl.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	positions, gets := make([]Position, len(cursors.Kvs)), make([]clientv3.Op, len(cursors.Kvs))
	for i, kv := range cursors.Kvs {
		if positions[i], err = parsePosition(string(kv.Key[len(prefix):]), kv.Value); err != nil {
			return nil, err
		}
		gets[i] = clientv3.OpGet(etcdHead(u.Tenant, positions[i].Conversation))
	}
	heads, err := s.cl.Txn(ctx).Then(gets...).Commit()
	for i := 0; i < len(positions) && err == nil; i++ {
		positions[i].Last, err = etcdNumberAt(heads, i)
	}
	return positions, err
}

// Follow implements Store with a watch for each tenant.
func (s *Etcd) Follow(ctx context.Context, g *errgroup.Group, deliver func(Message)) error {
	for _, t := range s.data.Tenants {
		changes := s.cl.Watch(ctx, fmt.Sprintf("%d/m/", t.ID), clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		if created := <-changes; !created.Created {
			return fmt.Errorf("the watch of tenant %d has not begun: %w", t.ID, cmp.Or(created.Err(), ctx.Err()))
		}
		g.Go(func() error {
			for r := range changes {
				if err := r.Err(); err != nil {
					return err
				}
				for _, e := range r.Events {
					m, err := etcdMessage(e.Kv.Key, e.Kv.Value)
					if err != nil {
						return err
					}
					deliver(m)
				}
			}
			return nil
		})
	}
	return nil
}

// Linearizable implements Store.
func (s *Etcd) Linearizable() bool { return true }

// Close implements Store.
func (s *Etcd) Close() { _ = s.cl.Close() }

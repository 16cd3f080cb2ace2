package chat

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

// VIPKVKeys is a Store on VIPKV that uses no members, and checks none:
//
//	stream room/CONVERSATION        the messages
//	key cursor/USER/CONVERSATION    the cursor
type VIPKVKeys struct{ *VIPKV }

func vipkvCursors(u *User) []byte { return fmt.Appendf(nil, "cursor/%08d/", u.ID) }

func vipkvCursor(u *User, c *Conversation, n uint64) client.NumberChange {
	return client.NumberChange{Key: fmt.Appendf(vipkvCursors(u), "%08d", c.ID), N: int64(n), SetMax: true}
}

// Load implements Store.
func (s VIPKVKeys) Load(ctx context.Context, t *Tenant, done func(int)) error {
	cl := s.loader.WithCredential(s.accounts[t.ID].Credential)
	if err := s.loadMessages(ctx, cl, t, done); err != nil {
		return err
	}
	cursors := batcher[client.NumberChange]{size: vipkvBatch, write: func(changes []client.NumberChange) error {
		_, err := cl.Commit(ctx, client.Transaction{Numbers: changes})
		return err
	}}
	for _, c := range t.Conversations {
		for i, u := range c.Members {
			cursors.add(vipkvCursor(u, c, c.cursor(i)))
		}
	}
	return cursors.flush()
}

// Sends implements Store. A commit cannot know the number of its record.
func (VIPKVKeys) Sends() Sends { return Sends{} }

// Send implements Store with one commit.
func (s VIPKVKeys) Send(ctx context.Context, m Outgoing) (uint64, error) {
	w, err := s.tenants[m.To.Tenant.ID].Commit(ctx, client.Transaction{
		Numbers: []client.NumberChange{vipkvCursor(m.From, m.To, m.Seen)},
		Appends: []client.Append{{Stream: vipkvRoom(m.To), Records: []client.Record{{ClientID: m.ClientID, Body: m.Body}}}},
	})
	if err != nil {
		return 0, err
	}
	return w.Appended[0].FirstSeq, nil
}

// Unread implements Store with a scan of the cursors and a batch of heads.
func (s VIPKVKeys) Unread(ctx context.Context, u *User) (positions []Position, err error) {
	cl, prefix := s.tenants[u.Tenant.ID], vipkvCursors(u)
	var rooms []string
	for item, err := range cl.Scan(ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix)}) {
		if err != nil {
			return nil, err
		}
		name := string(item.Key[len(prefix):])
		p, err := parsePosition(name, item.Value)
		if err != nil {
			return nil, err
		}
		positions, rooms = append(positions, p), append(rooms, vipkvRooms+name)
	}
	heads, err := cl.Heads(ctx, rooms)
	for i, h := range heads {
		positions[i].Last = h.LastSeq
	}
	return positions, err
}

package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file has the Go code of docs/develop/recipes.md, which recipes_test.go tests.

// content is the body of a message.
type content struct {
	Text     string   `json:"text"`
	Mentions []string `json:"mentions"`
	TTL      uint32   `json:"ttl"` // seconds until it disappears; 0: never
}

func contentOf(r client.Record) (c content) {
	_ = json.Unmarshal(r.Body, &c) // a device may send anything, and that must not stop a consumer
	return c
}

// messageAt returns a message as a user sees it now, with its annotations. It fails with ErrNotFound if the user does not.
func messageAt(ctx context.Context, c *client.Client, room, user string, seq uint64) (client.Record, error) {
	page, err := c.HistoryPage(ctx, room, user, client.HistoryOptions{After: seq - 1, Before: seq + 1, Annotations: true})
	if len(page.Records) == 1 {
		return page.Records[0], nil
	} else if err == nil || failedWith[*rpcerr.NotMemberError](err) {
		err = client.ErrNotFound
	}
	return client.Record{}, err
}

// consumeChats calls f at least once for each change of a conversation. What f writes to tx takes effect exactly once.
func consumeChats(ctx context.Context, c *client.Client, name string, f func(*client.Tx, client.Change) error) error {
	o := client.ConsumeOptions{Cursor: []byte("cursors/" + name), InitialState: true}
	return c.Consume(ctx, client.StreamPrefix("chat/").WithMembers(), o, func(tx *client.Tx, changes []client.Change) error {
		for _, change := range changes {
			if err := f(tx, change); err != nil {
				return err
			}
		}
		return nil
	})
}

// setTyping is called by a user's gateway every 3 s while the user types.
func setTyping(ctx context.Context, c *client.Client, room, user string) error {
	_, err := c.MembersPage(ctx, room, client.MembersOptions{User: user, Limit: 1}) // fails for a stranger
	if err == nil {
		_, err = c.Put(ctx, []byte("typing/"+user+"/"+room), nil, client.PutOptions{TTL: 5 * time.Second})
	}
	return err
}

// watchTyping runs once in each gateway. show tells the members who have the room open.
func watchTyping(ctx context.Context, c *client.Client, show func(room, user string, until time.Time)) error {
	for batch, err := range c.Watch(ctx, client.KeyPrefix([]byte("typing/")), client.WatchOptions{InitialState: true}) {
		if err != nil {
			return err
		}
		for _, change := range batch.Changes {
			user, room, _ := strings.Cut(strings.TrimPrefix(string(change.Key), "typing/"), "/")
			show(room, user, change.Expires)
		}
	}
	return nil
}

// setOnline is called every 20 s by each gateway to which a device of the user is connected.
func setOnline(ctx context.Context, c *client.Client, user string) error {
	_, err := c.Put(ctx, []byte("online/"+user), nil, client.PutOptions{TTL: time.Minute})
	return err
}

// watchPresence calls show whenever a user comes or goes. It begins with those who are online.
func watchPresence(ctx context.Context, c *client.Client, show func(user string, online bool)) error {
	until, swept := map[string]time.Time{}, time.Time{}
	for batch, err := range c.Watch(ctx, client.KeyPrefix([]byte("online/")), client.WatchOptions{InitialState: true}) {
		if err != nil {
			return err
		}
		for _, change := range batch.Changes {
			user := strings.TrimPrefix(string(change.Key), "online/")
			if _, online := until[user]; !online && change.Kind == client.ChangePut {
				show(user, true)
			}
			if change.Expires.After(until[user]) { // a reconnect may repeat older changes
				until[user] = change.Expires
			}
		}
		// All renewals up to this time have arrived. A timestamp has its milliseconds above 18 bits.
		if now := time.UnixMilli(int64(batch.Resolved >> 18)); now.Sub(swept) >= time.Second {
			swept = now
			for user, expires := range until {
				if expires.Before(now) {
					delete(until, user)
					show(user, false)
				}
			}
		}
	}
	return nil
}

// pushMessages calls push for each new message, and each other member who is mentioned or has not muted its room.
func pushMessages(ctx context.Context, c *client.Client, push func(user, room string, seq uint64) error) error {
	members, cachedAt := map[string][]client.Member{}, time.Now()
	return consumeChats(ctx, c, "push", func(_ *client.Tx, change client.Change) (err error) {
		if time.Since(cachedAt) > 30*time.Second { // no watch tells of private states
			members, cachedAt = map[string][]client.Member{}, time.Now()
		}
		room, r := change.Stream, change.Record
		if change.Kind == client.ChangeMember {
			delete(members, room)
		}
		if change.Kind != client.ChangeAppend || r.Sender == "" || r.State == client.RecordRedacted || change.Truncated {
			return nil
		}
		if members[room] == nil {
			for m, err := range c.Members(ctx, room, client.MembersOptions{Limit: 1000, States: true}) {
				if err != nil {
					delete(members, room)
					return err
				}
				members[room] = append(members[room], m)
			}
		}
		mentioned := contentOf(r).Mentions
		for _, m := range members[room] {
			if m.User == r.Sender || r.Seq < m.FirstSeq || r.Seq <= m.ReadSeq {
				continue
			}
			if !m.State.Muted && !r.Quiet || slices.Contains(mentioned, m.User) {
				err = errors.Join(err, push(m.User, room, r.Seq))
			}
		}
		return err
	})
}

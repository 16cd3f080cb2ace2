package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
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

// preferences are a user's settings, by room.
type preferences map[string]struct{ Muted, Pinned bool }

// createPreferences is called by the back end when a user signs up.
func createPreferences(ctx context.Context, c *client.Client, user string) error {
	if err := enrol(ctx, c, "chat/me/"+user, client.Member{User: user}); err != nil {
		return err
	}
	if err := c.Retain(ctx, "chat/me/"+user, 0); err != nil { // whatever the tenant's retention is
		return err
	}
	_, err := c.Send(ctx, "chat/me/"+user, user, client.Record{Body: []byte("{}")}, client.SendOptions{})
	return err
}

// loadPreferences reads the first record that the user sees, so a repeated createPreferences does no harm.
func loadPreferences(ctx context.Context, c *client.Client, user string) (p preferences, r client.Record, err error) {
	page, err := c.HistoryPage(ctx, "chat/me/"+user, user, client.HistoryOptions{Limit: 1})
	if len(page.Records) == 1 {
		r = page.Records[0]
	}
	if json.Unmarshal(r.Body, &p) != nil || p == nil {
		p = preferences{}
	}
	return p, r, err
}

// setMuted begins again if another device has changed the record meanwhile.
func setMuted(ctx context.Context, phone *client.Client, user, room string, muted bool) error {
	for {
		p, r, err := loadPreferences(ctx, phone, user)
		if err != nil {
			return err
		}
		entry := p[room]
		entry.Muted = muted
		p[room] = entry
		r.Body, _ = json.Marshal(p)
		if _, err := phone.Edit(ctx, "chat/me/"+user, user, r); !failedWith[*rpcerr.ConditionFailedError](err) {
			return err
		}
	}
}

func mentionKey(user, room string, seq uint64) []byte {
	return fmt.Appendf(nil, "mention/%s/%s\x00%020d", user, room, seq)
}

func indexMentions(ctx context.Context, c *client.Client) error {
	return consumeChats(ctx, c, "mentions", func(tx *client.Tx, change client.Change) error {
		for i, user := range contentOf(change.Record).Mentions {
			if seq := change.Record.Seq; i < 20 && len(user) <= 128 { // so that the transaction stays within its limits
				tx.Write(client.Mutation{Key: mentionKey(user, change.Stream, seq), Value: fmt.Append(nil, seq), TTL: 30 * 24 * time.Hour})
			}
		}
		return nil
	})
}

// unreadMentions returns the unread messages that mention the user of an inbox's entry.
func unreadMentions(ctx context.Context, c *client.Client, v client.Conversation) (found []client.Record, err error) {
	user, end := v.Member.User, v.Head.LastSeq+1
	if v.Unread == 0 {
		return nil, nil
	}
	for item, err := range c.Scan(ctx, client.ScanOptions{Start: mentionKey(user, v.Stream, end-v.Unread), End: mentionKey(user, v.Stream, end)}) {
		if err != nil {
			return nil, err
		}
		seq, _ := strconv.ParseUint(string(item.Value), 10, 64)
		if r, err := messageAt(ctx, c, v.Stream, user, seq); err != nil && !errors.Is(err, client.ErrNotFound) {
			return nil, err
		} else if slices.Contains(contentOf(r).Mentions, user) {
			found = append(found, r)
		}
	}
	return found, nil
}

// replyInThread makes the user a follower of a message's thread, and sends a reply there.
func replyInThread(ctx context.Context, c *client.Client, room, user string, root uint64, reply client.Record) error {
	if _, err := messageAt(ctx, c, room, user, root); err != nil {
		return err
	}
	thread := fmt.Sprint(room, "/thread/", root)
	if err := enrol(ctx, c, thread, client.Member{User: user, FirstSeq: 2}); err != nil {
		return err
	}
	sent, err := c.Send(ctx, thread, user, reply, client.SendOptions{})
	if err != nil {
		return err
	}
	return raiseReplies(ctx, c, room, user, root, sent.Seq-1)
}

// raiseReplies shows the number of replies on the root. It never lowers it, whichever of two replies comes last.
func raiseReplies(ctx context.Context, c *client.Client, room, user string, root, replies uint64) error {
	for {
		r, err := messageAt(ctx, c, room, user, root)
		var old client.Annotation
		if len(r.Annotations) > 0 && r.Annotations[0].User == "" {
			old = r.Annotations[0]
		}
		var shown struct{ Replies uint64 }
		if _ = json.Unmarshal(old.Value, &shown); err != nil || shown.Replies >= replies {
			return err
		}
		_, err = c.Annotate(ctx, room, "", root, fmt.Appendf(nil, `{"replies":%d}`, replies), client.AnnotateOptions{IfVersion: &old.Version})
		if !failedWith[*rpcerr.ConditionFailedError](err) {
			return err
		}
	}
}

// pruneThreads removes those who have left a room from its threads. It checks new followers too, who may have just left.
func pruneThreads(ctx context.Context, c *client.Client) error {
	return consumeChats(ctx, c, "threads", func(_ *client.Tx, change client.Change) error {
		if change.Kind != client.ChangeMember {
			return nil
		}
		room, _, _ := strings.Cut(change.Stream, "/thread/")
		user := change.Member.User
		if _, err := c.MembersPage(ctx, room, client.MembersOptions{User: user, Limit: 1}); !failedWith[*rpcerr.NotMemberError](err) {
			return err
		}
		for v, err := range c.Inbox(ctx, user, client.InboxOptions{Limit: 10_000}) {
			if err == nil && strings.HasPrefix(v.Stream, room+"/thread/") {
				_, err = c.SetMembers(ctx, v.Stream, client.MemberChanges{Remove: []string{user}})
			}
			if err != nil {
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

// pushMessages calls push for each new message, and each other member who has not muted its room.
func pushMessages(ctx context.Context, c *client.Client, push func(user, room string, seq uint64) error) error {
	members, settings, cachedAt := map[string][]client.Member{}, map[string]preferences{}, time.Now()
	return consumeChats(ctx, c, "push", func(_ *client.Tx, change client.Change) (err error) {
		if time.Since(cachedAt) > 10*time.Minute { // bounds the memory
			members, settings, cachedAt = map[string][]client.Member{}, map[string]preferences{}, time.Now()
		}
		room, r := change.Stream, change.Record
		if user, isSettings := strings.CutPrefix(room, "chat/me/"); isSettings {
			delete(settings, user)
			return nil
		} else if change.Kind == client.ChangeMember {
			delete(members, room)
		}
		if change.Kind != client.ChangeAppend || r.Sender == "" || r.State == client.RecordRedacted || change.Truncated {
			return nil
		}
		if members[room] == nil {
			for m, err := range c.Members(ctx, room, client.MembersOptions{Limit: 1000}) {
				if err != nil {
					delete(members, room)
					return err
				}
				members[room] = append(members[room], m)
			}
		}
		for _, m := range members[room] {
			if m.User == r.Sender || r.Seq < m.FirstSeq || r.Seq <= m.ReadSeq {
				continue
			}
			if settings[m.User] == nil {
				p, _, err := loadPreferences(ctx, c, m.User)
				if err != nil && !failedWith[*rpcerr.NotMemberError](err) {
					return err
				}
				settings[m.User] = p
			}
			if !settings[m.User][room].Muted {
				err = errors.Join(err, push(m.User, room, r.Seq))
			}
		}
		return err
	})
}

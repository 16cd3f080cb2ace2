package client_test

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file has the Go code of docs/develop/moving.md, which moving_test.go tests.

// copyMessages stores messages under their own numbers (Seq), which must ascend. It skips those that the room has already.
func copyMessages(ctx context.Context, c *client.Client, room string, messages []client.Record) error {
	head, err := c.Head(ctx, room)
	if err != nil {
		return err
	}
	last := head.LastSeq
	for messages = slices.DeleteFunc(slices.Clone(messages), func(m client.Record) bool { return m.Seq <= last }); len(messages) > 0; {
		var batch []client.Record
		for size := 0; len(messages) > 0 && len(batch) < 1000 && size < 1<<20; {
			switch m, next := messages[0], last+uint64(len(batch))+1; {
			case m.Seq < next:
				return fmt.Errorf("message %d of %s is out of order", m.Seq, room)
			case m.Seq > next: // a gap
				batch = append(batch, client.Record{Quiet: true, OriginalTime: m.OriginalTime})
			default:
				batch, size, messages = append(batch, m), size+len(m.Body), messages[1:]
			}
		}
		stored, err := c.Import(ctx, room, batch, client.AppendOptions{ExpectLastSeq: &last})
		if err != nil {
			return err
		}
		last = stored.LastSeq
	}
	return nil
}

// copyMember adds a member who sees the whole history, and has read it up to a number.
func copyMember(ctx context.Context, c *client.Client, room, user string, readSeq uint64) error {
	_, err := c.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: user, FirstSeq: 1}}})
	if err == nil {
		_, err = c.MarkRead(ctx, room, user, readSeq, client.MarkReadOptions{})
	}
	return err
}

// sendAs stores a message under the number that your server has chosen. It fails with StreamConflict unless that is the next one.
func sendAs(ctx context.Context, c *client.Client, room, user string, seq uint64, body []byte) error {
	message := client.Record{ClientID: fmt.Sprint(seq), Body: body}
	_, err := c.Send(ctx, room, user, message, client.SendOptions{ExpectLastSeq: new(seq - 1)})
	return err
}

// memberOf returns one member of a room. It fails with NotMember for anybody else.
func memberOf(ctx context.Context, c *client.Client, room, user string) (client.Member, error) {
	page, err := c.HistoryPage(ctx, room, user, client.HistoryOptions{Before: 1}) // selects no record
	return page.Member, err
}

type account struct{ ID, Name, Email, Phone string }

var errTaken = errors.New("another account has this address")

// addressKey is the key of an address in the index. secret is a random key of your back end, which never changes.
func addressKey(secret []byte, kind, address string) []byte {
	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%q%q", kind, strings.ToLower(strings.TrimSpace(address)))
	return fmt.Appendf(nil, "address/%.16x", mac.Sum(nil))
}

func (a account) addressKeys(secret []byte) (keys [][]byte) {
	if a.Email != "" {
		keys = append(keys, addressKey(secret, "email", a.Email))
	}
	if a.Phone != "" {
		keys = append(keys, addressKey(secret, "phone", a.Phone))
	}
	return keys
}

func loadAccount(ctx context.Context, tx *client.Tx, id string) (a account, err error) {
	item, err := tx.Get(ctx, []byte("account/"+id))
	if err == nil {
		err = json.Unmarshal(item.Value, &a)
	}
	return a, err
}

// deleteAccount deletes an account, if it exists, and frees its addresses.
func deleteAccount(ctx context.Context, tx *client.Tx, secret []byte, id string) error {
	old, err := loadAccount(ctx, tx, id)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	for _, key := range append(old.addressKeys(secret), []byte("account/"+id)) {
		tx.Delete(key)
	}
	return nil
}

// saveAccount creates or replaces an account. It fails with errTaken if another account has one of its addresses.
func saveAccount(ctx context.Context, tx *client.Tx, secret []byte, a account) error {
	if err := deleteAccount(ctx, tx, secret, a.ID); err != nil {
		return err
	}
	for _, key := range a.addressKeys(secret) {
		if _, err := tx.Get(ctx, key); !errors.Is(err, client.ErrNotFound) {
			return cmp.Or(err, errTaken)
		}
		tx.Put(key, []byte(a.ID))
	}
	value, err := json.Marshal(a)
	tx.Put([]byte("account/"+a.ID), value)
	return err
}

// findAccount returns the account that has an address, or ErrNotFound.
func findAccount(ctx context.Context, tx *client.Tx, secret []byte, kind, address string) (account, error) {
	entry, err := tx.Get(ctx, addressKey(secret, kind, address))
	if err != nil {
		return account{}, err
	}
	return loadAccount(ctx, tx, string(entry.Value))
}

// expireRoom removes all messages that are older than a time.
func expireRoom(ctx context.Context, c *client.Client, room string, before time.Time) error {
	seq, head, err := c.Seek(ctx, room, before)
	if err == nil && seq > head.FloorSeq && head.Exists {
		_, err = c.InEpoch(room, head.Epoch).Truncate(ctx, room, seq)
	}
	return err
}

func dueKey(at time.Time) []byte { return fmt.Appendf(nil, "due/%015d/", at.UnixMilli()) }

// queueTimers writes a key for each message with a time to live. The keys are ordered by the time at which they are due.
func queueTimers(ctx context.Context, c *client.Client) error {
	return consumeChats(ctx, c, "timers", func(tx *client.Tx, change client.Change) error {
		if r := change.Record; contentOf(r).TTL > 0 {
			due := r.AppendTime.Add(time.Duration(contentOf(r).TTL) * time.Second)
			place := fmt.Appendf(nil, "%q %d %d", change.Stream, r.Seq, r.AppendTime.UnixMilli())
			tx.Put(append(dueKey(due), place...), place)
		}
		return nil
	})
}

// redactDue removes the messages whose time has come, 128 at a time. Call it every second. A timer that fails stays for the
// next call.
func redactDue(ctx context.Context, c *client.Client, now time.Time) (failed error) {
	for o := (client.ScanOptions{Start: []byte("due/"), End: dueKey(now)}); ; {
		page, err := c.ScanPage(ctx, o)
		if err != nil {
			return err
		}
		var workers errgroup.Group
		workers.SetLimit(128)
		done := make([]client.Mutation, len(page.Items))
		for i, timer := range page.Items {
			workers.Go(func() error {
				err := redactAt(ctx, c, timer.Value)
				done[i] = client.Mutation{Key: timer.Key, Delete: err == nil}
				return err
			})
		}
		failed = cmp.Or(failed, workers.Wait())
		if done = slices.DeleteFunc(done, func(m client.Mutation) bool { return !m.Delete }); len(done) > 0 {
			_, err = c.Commit(ctx, client.Transaction{Mutations: done})
		}
		if o.ResumeToken = page.ResumeToken; err != nil || len(o.ResumeToken) == 0 {
			return cmp.Or(err, failed)
		}
	}
}

// redactAt redacts the message of a timer, unless it is gone.
func redactAt(ctx context.Context, c *client.Client, place []byte) error {
	room, seq, sentMs := "", uint64(0), int64(0)
	if _, err := fmt.Sscanf(string(place), "%q %d %d", &room, &seq, &sentMs); err != nil {
		return err
	}
	page, err := c.Read(ctx, room, client.ReadOptions{After: seq - 1, Before: seq + 1})
	if len(page.Records) == 1 && page.Records[0].AppendTime.UnixMilli() == sentMs { // another message may have got the number
		_, err = c.InEpoch(room, page.Head.Epoch).Redact(ctx, room, seq)
	}
	if failedWith[*rpcerr.BelowFloorError](err) {
		return nil
	}
	return err
}

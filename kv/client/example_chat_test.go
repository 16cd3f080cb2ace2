package client_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file shows the calls of a chat server. Its data:
//
//	stream room/ROOM        the messages
//	stream inbox/USER       for each message in the user's rooms, the room and the number
//	key member/ROOM/USER    exists while the user may write
//	key cursor/USER/ROOM    the number of the last message that the user has read

// membership is what the server keeps of a user in a room while the user is connected.
type membership struct {
	user, room string
	version    uint64 // of the key member/ROOM/USER
}

func (m membership) key() []byte    { return []byte("member/" + m.room + "/" + m.user) }
func (m membership) cursor() []byte { return []byte("cursor/" + m.user + "/" + m.room) }

func join(ctx context.Context, c *client.Client, user, room string) (membership, error) {
	m := membership{user: user, room: room}
	w, err := c.Commit(ctx, client.Transaction{
		Mutations: []client.Mutation{{Key: m.key()}},
		Numbers:   []client.NumberChange{{Key: m.cursor(), SetMax: true}},
	})
	m.version = w.Version
	return m, err
}

// send is one call. If the user is still a member, it appends a message and advances the user's cursor to seen. It
// returns the number of the message, also if the message was sent before.
func send(ctx context.Context, c *client.Client, m membership, message client.Record, seen int64) (uint64, error) {
	w, err := c.Commit(ctx, client.Transaction{
		Conditions: []client.Condition{{Key: m.key(), Version: m.version}},
		Numbers:    []client.NumberChange{{Key: m.cursor(), N: seen, SetMax: true}},
		Appends:    []client.Append{{Stream: "room/" + m.room, Records: []client.Record{message}}},
	})
	var known *rpcerr.StreamConflictError
	if errors.As(err, &known) && known.DuplicateSeq != 0 {
		return known.DuplicateSeq, nil
	}
	if err != nil {
		return 0, err
	}
	return w.Appended[0].FirstSeq, nil
}

// notify is one call for thousands of users. Because of the client id, it can be repeated after an error.
func notify(ctx context.Context, c *client.Client, room string, seq uint64, users ...string) error {
	pointer := fmt.Sprint(room, "/", seq)
	records := []client.Record{{ClientID: pointer, Body: []byte(pointer)}}
	var appends []client.Append
	for _, user := range users {
		appends = append(appends, client.Append{Stream: "inbox/" + user, Records: records})
	}
	_, err := c.BatchAppend(ctx, appends, client.BatchAppendOptions{})
	return err
}

// unread returns the number of messages after the cursor in each room of a user. It takes two calls for each page of up
// to 1,000 rooms.
func unread(ctx context.Context, c *client.Client, user string) (map[string]uint64, error) {
	counts, prefix := map[string]uint64{}, []byte("cursor/"+user+"/")
	for o := (client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix)}); ; {
		cursors, err := c.ScanPage(ctx, o)
		if err != nil {
			return nil, err
		}
		var rooms []string
		for _, item := range cursors.Items {
			rooms = append(rooms, "room/"+string(item.Key[len(prefix):]))
		}
		heads, err := c.Heads(ctx, rooms) // after the cursors, so no head is behind its cursor
		if err != nil {
			return nil, err
		}
		for i, h := range heads {
			seen, err := strconv.ParseUint(string(cursors.Items[i].Value), 10, 64)
			if err != nil {
				return nil, err
			}
			counts[rooms[i]] = h.LastSeq - max(seen, h.FloorSeq-1)
		}
		if o.ResumeToken = cursors.ResumeToken; len(o.ResumeToken) == 0 {
			return counts, nil
		}
	}
}

func TestExampleChat(t *testing.T) {
	cluster := clienttest.Start(t, 3)
	c, ctx, before := open(t, cluster, client.Options{}), t.Context(), 0
	// took checks the calls since the last check.
	took := func(want string, err error) {
		t.Helper()
		var got []string
		for _, call := range cluster.Calls("")[before:] {
			if before++; call.Method != "Locate" {
				got = append(got, call.Method)
			}
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Fatalf("calls %v, want %s: %v", got, want, err)
		}
	}
	_, err := join(ctx, c, "ada", "quiet")
	took("Commit", err)
	ada, err := join(ctx, c, "ada", "busy")
	took("Commit", err)
	for _, n := range []int64{1, 2, 3, 2} { // the last message is sent again
		seq, err := send(ctx, c, ada, client.Record{ClientID: fmt.Sprint(n), Body: []byte("hello")}, n-1)
		took("Commit", err)
		took("BatchAppend", notify(ctx, c, "busy", seq, "bob", "cy"))
	}
	counts, err := unread(ctx, c, "ada")
	took("Scan BatchHead", err)
	if got := fmt.Sprint(counts); got != "map[room/busy:1 room/quiet:0]" {
		t.Errorf("unread: %s", got)
	}
	if h, err := c.Head(ctx, "inbox/cy"); err != nil || h.LastSeq != 3 {
		t.Errorf("the inbox: %+v, %v", h, err)
	}
	_, err = c.Delete(ctx, ada.key(), client.DeleteOptions{})
	took("Head Delete", err)
	var refused *rpcerr.ConditionFailedError
	if _, err := send(ctx, c, ada, client.Record{}, 3); !errors.As(err, &refused) {
		t.Errorf("a message of a former member: %v", err)
	}
}

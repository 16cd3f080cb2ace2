package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// The next two functions are the code of docs/develop/transactions.md.

// sendGift takes the coins and sends the message, or does neither.
func sendGift(ctx context.Context, c *client.Client, room, user string, coins int64) (client.Written, error) {
	return c.Txn(ctx, func(tx *client.Tx) error {
		if _, err := tx.Get(ctx, []byte("ban/"+user)); err == nil {
			return errors.New("the user is banned")
		} else if !errors.Is(err, client.ErrNotFound) {
			return err
		}
		tx.Add([]byte("spent/"+user), coins)
		tx.Send(room, user, client.Record{Body: fmt.Appendf(nil, `{"gift":%d}`, coins)}, client.SendOptions{KeepCursor: true})
		return nil
	})
}

// createGroup stores a group's record, adds its members, and sends the owner's first message.
func createGroup(ctx context.Context, c *client.Client, room, owner, guest string, first []byte) (client.Written, error) {
	return c.Txn(ctx, func(tx *client.Tx) error {
		tx.Put([]byte("group/"+room), []byte(owner))
		members := []client.Member{{User: owner}, {User: guest}}
		tx.SetMembers(room, client.MemberChanges{Set: members, ExpectLastSeq: new(uint64(0))})
		tx.Send(room, owner, client.Record{Body: first}, client.SendOptions{})
		return nil
	})
}

// Ada has not seen five messages when the back end sends her gift. They stay unread, and Bob gets no receipt.
func TestTxSendLeavesUnseenMessagesUnread(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.ok(sendGift(ctx, c, recipeRoom, "ada", 1))
	r.is("unread after a gift into a room that was read", r.inbox("ada").TotalUnread, "0")
	for range 5 {
		r.send("bob", "{}")
	}
	w, err := sendGift(ctx, c, recipeRoom, "ada", 5)
	r.ok(err)
	ada := r.inbox("ada").Conversations[0]
	r.is("number, cursor and unread", []uint64{w.Sent[0].Seq, ada.Member.ReadSeq, ada.Unread}, "[8 2 6]")
	r.is("one version", w.Sent[0].Version == w.Version && w.Version == ada.Head.LastVersion, "true")
	r.is("keys", r.keys(""), "[spent/ada=6]")
	r.ok(c.EraseUser(ctx, "ada", client.EraseOptions{}))
	r.is("after an erasure", strings.Contains(fmt.Sprint(r.bodies(recipeRoom, "cy")), "gift"), "false")
}

func TestTxSendRunsAgainAfterABan(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.cluster.Before(first("CommitWithConversations", 1, func(context.Context, clienttest.Call) error {
		_, err := c.Put(ctx, []byte("ban/ada"), nil, client.PutOptions{})
		return err
	}))
	_, err := sendGift(ctx, c, recipeRoom, "ada", 5)
	r.is("the error", err, "the user is banned")
	r.is("messages and keys", fmt.Sprint(r.inbox("bob").TotalUnread, r.keys("")), "0 [ban/ada=]")
}

func TestTxCreatesAConversationWithItsFirstMessage(t *testing.T) {
	r, c, ctx := startRecipe(t)
	w, err := createGroup(ctx, c, "chat/new", "dee", "eve", []byte("hi"))
	r.ok(err)
	r.is("the outcome", fmt.Sprint(w.Sent[0].Seq, w.MembersChanged[0].Version == w.Version), "1 true")
	r.is("unread", []uint64{r.inbox("dee").TotalUnread, r.inbox("eve").TotalUnread}, "[0 1]")
	_, err = createGroup(ctx, c, "chat/new", "fay", "eve", []byte("mine"))
	r.is("a second creation is refused", failedWith[*rpcerr.StreamConflictError](err), "true")
	r.is("messages and keys", fmt.Sprint(r.bodies("chat/new", "eve"), r.keys("")), "[1:hi] [group/chat/new=dee]")
}

func TestTxSendHasTheOptionsOfSend(t *testing.T) {
	r, c, ctx := startRecipe(t)
	root := r.send("bob", "root").Seq
	reply := client.Record{ClientID: "id", Body: []byte("reply"), Labels: []string{fmt.Sprint("thread:", root), "gift"}, Quiet: true}
	o := client.SendOptions{ExpectLastSeq: &root, Remember: time.Hour}
	sends := []client.Send{{Stream: recipeRoom, User: "ada", Record: reply, Options: o}}
	paid := client.Transaction{Sends: sends, Numbers: []client.NumberChange{{Key: []byte("spent"), N: 1}}}
	r.ok(c.Commit(ctx, paid))
	page, err := c.HistoryPage(ctx, recipeRoom, "ada", client.HistoryOptions{After: root})
	r.ok(err)
	m := page.Records[0]
	r.is("the record and the cursor", fmt.Sprint(m.Sender, m.Labels, m.Quiet, page.Member.ReadSeq), "ada[thread:2 gift] true 0")

	r.cluster.SetAhead(30 * time.Minute) // only the remembered id is left
	again, err := c.Send(ctx, recipeRoom, "ada", reply, o)
	r.ok(err)
	w, err := c.Commit(ctx, client.Transaction{Sends: sends})
	r.ok(err)
	r.is("duplicates", fmt.Sprint(again.Duplicate, again.Seq, w.Duplicate, w.Sent[0].Seq), "true 3 true 3")
	_, err = c.Commit(ctx, paid)
	conflict, _ := errors.AsType[*rpcerr.StreamConflictError](err)
	r.is("the client id keeps a second payment out", fmt.Sprint(conflict != nil && conflict.DuplicateSeq == 3, r.keys("")), "true [spent=1]")
}

func TestTxWithConversationsIsRefusedAsAWhole(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.ok(c.SetMembers(ctx, recipeRoom, client.MemberChanges{Set: []client.Member{{User: "cy", ReadOnly: true}}}))
	send := func(tx *client.Tx, user string) { tx.Send(recipeRoom, user, client.Record{}, client.SendOptions{}) }
	remove := client.MemberChanges{Remove: []string{"ada"}}
	for _, x := range []struct {
		want string
		f    func(tx *client.Tx)
	}{
		{"NotMember", func(tx *client.Tx) { send(tx, "eve") }},
		{"NotMember", func(tx *client.Tx) { send(tx, "ada"); tx.SetMembers(recipeRoom, remove) }},
		{"ReadOnly", func(tx *client.Tx) { send(tx, "cy") }},
		{"StreamConflict", func(tx *client.Tx) {
			tx.Send(recipeRoom, "ada", client.Record{}, client.SendOptions{ExpectLastSeq: new(uint64(7))})
		}},
		{"StreamConflict", func(tx *client.Tx) {
			tx.Send(recipeRoom, "ada", client.Record{Labels: []string{"thread:7"}}, client.SendOptions{})
		}},
		{"StreamConflict", func(tx *client.Tx) { tx.SetMembers("chat/missing", remove) }},
		{"ConditionFailed", func(tx *client.Tx) {
			for range tx.Scan(ctx, []byte("a"), []byte("b")) {
			}
			tx.SetMembers(recipeRoom, remove, client.MemberCondition{User: "bob"})
		}},
		{"ConditionFailed", func(tx *client.Tx) {
			tx.Send(recipeRoom, "ada", client.Record{}, client.SendOptions{}, client.MemberCondition{User: "ada", Version: 1})
		}},
		{"InvalidArgument", func(tx *client.Tx) { send(tx, "") }},
		{"InvalidArgument", func(tx *client.Tx) { send(tx, "ada"); send(tx, "bob") }},
		{"InvalidArgument", func(tx *client.Tx) { send(tx, "ada"); tx.Append(recipeRoom, client.Record{}) }},
		{"InvalidArgument", func(tx *client.Tx) { tx.SetMembers(recipeRoom, remove); tx.SetMembers(recipeRoom, remove) }},
		{"InvalidArgument", func(tx *client.Tx) {
			send(tx, "bob")
			tx.SetMembers(recipeRoom, client.MemberChanges{Remove: remove.Remove, Record: &client.Record{}})
		}},
		{"InvalidArgument", func(tx *client.Tx) {
			tx.Send(recipeRoom, "ada", client.Record{}, client.SendOptions{RequestID: client.RequestID{1}})
		}},
		{"TooLarge", func(tx *client.Tx) {
			for i := range 129 {
				tx.Send(fmt.Sprint(i), "ada", client.Record{}, client.SendOptions{})
			}
		}},
		{"TooLarge", func(tx *client.Tx) {
			var many client.MemberChanges
			for i := range 501 {
				many.Remove = append(many.Remove, fmt.Sprint(i))
			}
			tx.SetMembers(recipeRoom, many)
			tx.SetMembers("chat/other", many)
		}},
	} {
		runs := 0
		_, err := c.Txn(ctx, func(tx *client.Tx) error { runs++; tx.Put([]byte("k"), nil); x.f(tx); return nil })
		if typed, _ := errors.AsType[rpcerr.Error](err); fmt.Sprintf("%T", typed) != "*rpcerr."+x.want+"Error" || runs > 2 {
			t.Errorf("%v after %d runs, want %s", err, runs, x.want)
		}
	}
	r.is("keys, and ada's inbox", fmt.Sprint(r.keys(""), r.inbox("ada").Total, r.inbox("ada").TotalUnread), "[] 1 0")
}

func TestTxSendNeedsABackEnd(t *testing.T) {
	r, c, ctx := startRecipe(t)
	jwt, err := signIn(chatSigner(t, c.WithCredential(r.cluster.AdminCredential()).Admin()), "bob")
	r.ok(err)
	for _, tx := range []client.Transaction{
		{Sends: []client.Send{{Stream: recipeRoom, User: "bob"}}},
		{Sends: []client.Send{{Stream: recipeRoom, User: "ada"}}},
		{MemberChanges: []client.SetMembers{{Stream: recipeRoom, Changes: client.MemberChanges{Remove: []string{"ada"}}}}},
	} {
		_, err := c.WithCredential(jwt).Commit(ctx, tx)
		r.is("a user's token", status.Code(err), codes.PermissionDenied.String())
	}
}

func TestTxSendIsDeliveredLiveAndOnceAfterALostAnswer(t *testing.T) {
	r, c, ctx := startRecipe(t)
	received := make(chan string, 10)
	r.run(func(ctx context.Context, c *client.Client) error {
		return consumeChats(ctx, c, "test", func(_ *client.Tx, change client.Change) error {
			if change.Record.Sender != "" {
				received <- fmt.Sprint(change.Record.Sender, " ", change.Record.Seq)
			}
			return nil
		})
	})
	r.cluster.After(first("CommitWithConversations", 1, answer(rpcerr.Ambiguous("lost"))))
	w, err := sendGift(ctx, c, recipeRoom, "ada", 5)
	r.ok(err)
	r.is("the retry", fmt.Sprint(w.Duplicate, w.Sent[0].Seq, r.keys("spent")), "true 2 [spent/ada=5]")
	r.send("bob", "thanks")
	r.receive(ctx, received, "ada 2", "bob 3")
}

// A bot answers each message. Its removal from one room does not end it for the others.
func TestConsumerAnswersAsAMember(t *testing.T) {
	r, c, ctx := startRecipe(t)
	const without = "chat/group/0"
	r.ok(enrol(ctx, c, without, client.Member{User: "ada"}))
	r.ok(c.Send(ctx, without, "ada", client.Record{}, client.SendOptions{}))
	r.send("ada", "one")
	r.send("ada", "two")
	events := make(chan string, 10)
	policy := &client.FailurePolicy{Attempts: 1, Skip: true, Report: func(e *client.BatchError) {
		events <- fmt.Sprint("skipped ", failedWith[*rpcerr.NotMemberError](e))
	}}
	r.run(func(ctx context.Context, c *client.Client) error {
		o := client.ConsumeOptions{Cursor: []byte("bot"), InitialState: true, Limit: 1, OnFailure: policy}
		return c.Consume(ctx, client.StreamPrefix("chat/"), o, func(tx *client.Tx, changes []client.Change) error {
			for _, change := range changes {
				if change.Record.Sender == "ada" {
					tx.Send(change.Stream, "cy", client.Record{Body: append([]byte("re "), change.Record.Body...)}, client.SendOptions{})
				} else if change.Record.Sender == "cy" {
					events <- string(change.Record.Body)
				}
			}
			return nil
		})
	})
	r.receive(ctx, events, "skipped true", "re one", "re two")
}

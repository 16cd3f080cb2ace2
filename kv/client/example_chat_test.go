package client_test

import (
	"context"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the code of docs/develop/chat.md.

// signIn returns the credential for a user's devices. Call it after your own login, and again before the token expires.
func signIn(signer token.Signer, user string) (string, error) {
	return signer.SignFor(user, "phone", time.Now(), 15*time.Minute)
}

// enrol creates a conversation if necessary, and adds the members that it lacks. They join after its first record, so
// nothing is unread.
func enrol(ctx context.Context, c *client.Client, room string, members ...client.Member) error {
	_, err := c.Append(ctx, room, []client.Record{{Body: []byte("{}")}}, client.AppendOptions{ExpectLastSeq: new(uint64(0))})
	if err != nil && !failedWith[*rpcerr.StreamConflictError](err) {
		return err
	}
	for _, m := range members {
		_, err := c.SetMembersIf(ctx, room, client.MemberChanges{Set: []client.Member{m}}, client.MemberCondition{User: m.User})
		if err != nil && !failedWith[*rpcerr.ConditionFailedError](err) {
			return err
		}
	}
	return nil
}

// directChat returns the conversation of two users. secret is a random key of your back end, which never changes.
func directChat(ctx context.Context, c *client.Client, secret []byte, a, b string) (string, error) {
	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%q%q", min(a, b), max(a, b))
	room := fmt.Sprintf("chat/direct/%.16x", mac.Sum(nil))
	return room, enrol(ctx, c, room, client.Member{User: a}, client.Member{User: b})
}

func failedWith[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// send can be repeated for a week with the same id, which the device makes for each message.
func send(ctx context.Context, phone *client.Client, room, id, text string) (client.Sent, error) {
	message := client.Record{ClientID: id, Body: []byte(text)}
	return phone.Send(ctx, room, "", message, client.SendOptions{Remember: 7 * 24 * time.Hour})
}

// device is what a phone stores.
type device struct {
	state    client.SyncState
	messages map[string]map[uint64]client.Record // by conversation and number
}

// sync waits for news, and applies them.
func (d *device) sync(ctx context.Context, phone *client.Client) error {
	for u, err := range phone.Sync(ctx, "", &d.state, client.SyncOptions{Wait: 30 * time.Second, Recent: 50}) {
		if err != nil {
			return err
		}
		if u.Left {
			delete(d.messages, u.Stream)
			continue
		}
		if u.Reset {
			d.messages[u.Stream] = map[uint64]client.Record{}
		}
		for _, r := range u.Records { // new, edited and recalled ones
			d.messages[u.Stream][r.Seq] = r
		}
	}
	return nil
}

// serveSocket sends a user's updates to one connection of a gateway, until ctx ends or a write fails.
func serveSocket(ctx context.Context, c *client.Client, user string, state *client.FollowState, write func(client.Update) error) error {
	for u, err := range c.FollowInbox(ctx, user, state, client.FollowOptions{Recent: 50}) {
		if err == nil {
			err = write(u)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// chatSigner does what the guide does on the command line.
func chatSigner(t *testing.T, admin *client.Admin) token.Signer {
	public, private, err := ed25519.GenerateKey(nil)
	der, derErr := x509.MarshalPKIXPublicKey(public)
	key, keyErr := admin.AddTokenKey(t.Context(), "t", der, "")
	role := &vipkvpb.Role{Name: "phone", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_MEMBER, Prefix: []byte("chat/")}}}
	if err := errors.Join(err, derErr, keyErr, admin.SetRole(t.Context(), "t", role)); err != nil {
		t.Fatal(err)
	}
	return token.Signer{KeyID: key.Key.Id, Authority: key.Authority, Key: private}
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
	signer := chatSigner(t, c.WithCredential(cluster.AdminCredential()).Admin())
	adaToken, adaErr := signIn(signer, "ada")
	bobToken, err := signIn(signer, "bob")
	took("AddTokenKey SetRole", errors.Join(adaErr, err))
	ada, bob := c.WithCredential(adaToken), c.WithCredential(bobToken)
	_, err = directChat(ctx, c, []byte("secret"), "ada", "bob")
	took("Append SetMembersIf SetMembersIf", err)
	room, err := directChat(ctx, c, []byte("secret"), "bob", "ada")
	took("Append SetMembersIf SetMembersIf", err)
	for _, id := range []string{"1", "2", "1"} { // the first message is sent again
		_, err := send(ctx, ada, room, id, "hello")
		took("Send", err)
	}
	d := device{messages: map[string]map[uint64]client.Record{}}
	took("Inbox History", d.sync(ctx, bob))
	_, err = ada.Recall(ctx, room, "", 2)
	took("Amend Inbox History", errors.Join(err, d.sync(ctx, bob)))
	if m := d.messages[room]; len(m) != 2 || m[2].State != client.RecordRedacted || m[3].Sender != "ada" {
		t.Errorf("bob's device has %+v", m)
	}

	_, err = bob.MarkRead(ctx, room, "", 2, client.MarkReadOptions{})
	took("MarkRead", err)

	if _, err := c.SetMembers(ctx, room, client.MemberChanges{Remove: []string{"bob"}}); err != nil {
		t.Fatal(err)
	}
	var refused *rpcerr.NotMemberError
	if _, err := send(ctx, bob, room, "3", "hello"); !errors.As(err, &refused) {
		t.Errorf("a message of a former member: %v", err)
	}
	if err := d.sync(ctx, bob); err != nil || len(d.messages) > 0 {
		t.Errorf("a former member's device has %v: %v", d.messages, err)
	}
}

func TestExampleGateway(t *testing.T) {
	c, ctx := open(t, clienttest.Start(t, 3), client.Options{}), t.Context()
	room, err := directChat(ctx, c, []byte("secret"), "ada", "bob")
	if err == nil {
		_, err = c.Send(ctx, room, "ada", client.Record{Body: []byte("say hello")}, client.SendOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	var state client.FollowState
	var got []string
	closed := errors.New("the socket is closed")
	for range 2 { // the second connection goes on after the first
		err := serveSocket(ctx, c, "bob", &state, func(u client.Update) error {
			for _, r := range u.Records {
				got = append(got, string(r.Body))
			}
			_, err := c.Send(ctx, room, "ada", client.Record{Body: fmt.Append(nil, "answer ", len(got))}, client.SendOptions{})
			if err == nil && len(got)%2 == 0 {
				return closed
			}
			return err
		})
		if !errors.Is(err, closed) {
			t.Fatal(err)
		}
	}
	if want := "say hello,answer 1,answer 2,answer 3"; strings.Join(got, ",") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

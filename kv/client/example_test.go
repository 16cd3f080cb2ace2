package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// exampleUsage shows all common operations of an application.
func exampleUsage(ctx context.Context, endpoints []string, credential string) error {
	c, err := client.Open(ctx, client.Options{Endpoints: endpoints, Credential: credential})
	if err != nil {
		return err
	}
	defer c.Close()

	// Keys: a value, and an update that fails if another client has changed the value.
	key := []byte("user/1/name")
	written, err := c.Put(ctx, key, []byte("Ada"), client.PutOptions{})
	if err != nil {
		return err
	}
	_, err = c.Put(ctx, key, []byte("Ada L."), client.PutOptions{IfVersion: written.Version})
	var failed *rpcerr.ConditionFailedError
	if errors.As(err, &failed) {
		return fmt.Errorf("another client was faster: the key is at version %d", failed.ActualVersion)
	}
	if err != nil {
		return err
	}
	item, err := c.Get(ctx, key)
	if err != nil {
		return err // client.ErrNotFound if the key does not exist
	}
	fmt.Printf("%s = %s\n", item.Key, item.Value)

	// Several keys in one atomic step.
	_, err = c.Commit(ctx, client.Transaction{
		Conditions: []client.Condition{{Key: []byte("user/2/name")}}, // must not exist
		Mutations: []client.Mutation{
			{Key: []byte("user/2/name"), Value: []byte("Bob")},
			{Key: []byte("user/1/friend"), Value: []byte("2")},
		},
	})
	if err != nil {
		return err
	}
	for item, err := range c.Scan(ctx, client.ScanOptions{
		Start: []byte("user/"), End: client.PrefixEnd([]byte("user/")),
	}) {
		if err != nil {
			return err
		}
		fmt.Printf("%s = %s\n", item.Key, item.Value)
	}

	// A transaction. If another client changes the name before the commit, the function runs again.
	_, err = c.Txn(ctx, func(tx *client.Tx) error {
		name, err := tx.Get(ctx, key)
		if err != nil {
			return err
		}
		tx.Delete(key)
		tx.Put([]byte("user/3/name"), name.Value)
		return nil
	})
	if err != nil {
		return err
	}

	// A stream. With a client id, a record that is sent twice appears once.
	_, err = c.Append(ctx, "log/1", []client.Record{
		{ClientID: "m1", Body: []byte("hello")},
		{ClientID: "m2", Body: []byte("world")},
	}, client.AppendOptions{})
	if err != nil {
		return err
	}
	latest, err := c.Latest(ctx, "log/1", 50)
	if err != nil {
		return err
	}
	for _, r := range latest {
		fmt.Printf("%d %s\n", r.Seq, r.Body)
	}
	return exampleConversation(ctx, c)
}

// exampleConversation is the example of the README.
func exampleConversation(ctx context.Context, c *client.Client) (err error) {
	_, err = c.SetMembers(ctx, "room/1", client.MemberChanges{
		Set:    []client.Member{{User: "ada"}, {User: "bob"}},
		Record: &client.Record{Body: []byte("room created")},
	})
	if err != nil {
		return err
	}
	// Only members can send. With a client id, a message that is sent twice appears once.
	_, err = c.Send(ctx, "room/1", "ada", client.Record{ClientID: "m1", Body: []byte("hello")}, client.SendOptions{})
	if err != nil {
		return err
	}
	for room, err := range c.Inbox(ctx, "bob", client.InboxOptions{}) {
		if err != nil {
			return err
		}
		fmt.Printf("%s: %d unread\n", room.Stream, room.Unread)
	}
	return nil
}

// TestExampleUsage runs the example on a fake cluster, or on the cluster named by VIPKV_ENDPOINTS and
// VIPKV_CREDENTIAL. The tests of kv/node run it on a real one.
func TestExampleUsage(t *testing.T) {
	endpoints, credential := os.Getenv("VIPKV_ENDPOINTS"), os.Getenv("VIPKV_CREDENTIAL")
	if endpoints != "" {
		if err := exampleUsage(t.Context(), strings.Split(endpoints, ","), credential); err != nil {
			t.Fatal(err)
		}
		return
	}
	cluster := clienttest.Start(t, 3)
	if err := exampleUsage(t.Context(), cluster.Endpoints(), cluster.Tenant("example")); err != nil {
		t.Fatal(err)
	}
}

// exampleTransfer moves money between two accounts.
func exampleTransfer(ctx context.Context, c *client.Client) (err error) {
	_, err = c.Txn(ctx, func(tx *client.Tx) error {
		for account, change := range map[string]int{"account/1": -5, "account/2": 5} {
			item, err := tx.Get(ctx, []byte(account))
			balance, notNumber := strconv.Atoi(string(item.Value))
			if err != nil || notNumber != nil || balance+change < 0 {
				return cmp.Or(err, notNumber, errors.New("not enough money"))
			}
			tx.Put(item.Key, []byte(strconv.Itoa(balance+change)))
		}
		return nil
	})
	return err
}

func TestExampleTransfer(t *testing.T) {
	c, ctx := open(t, clienttest.Start(t, 1), client.Options{}), t.Context()
	accounts := [][]byte{[]byte("account/1"), []byte("account/2")}
	for _, key := range accounts {
		if _, err := c.Put(ctx, key, []byte("7"), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	first, second := exampleTransfer(ctx, c), exampleTransfer(ctx, c)
	items, _, err := c.BatchGet(ctx, accounts, 0)
	if first != nil || second == nil || err != nil || string(items[0].Value) != "2" || string(items[1].Value) != "12" {
		t.Errorf("%v, then %v: %v, %v", first, second, items, err)
	}
}

// A follower answers the read, and shows the caller's own write.
func ExampleClient_Followers() {
	var c *client.Client // from Open
	ctx, key, value := context.Background(), []byte("colour"), []byte("blue")
	w, err := c.Put(ctx, key, value, client.PutOptions{})
	if err != nil {
		fmt.Println(err)
		return
	}
	r := c.Followers(client.FollowerOptions{MaxStaleness: 5 * time.Second, MinAt: w.Version})
	item, at, err := r.Get(ctx, key, 0) // at most 5 s old, and never older than the Put
	fmt.Println(string(item.Value), at, err)
}

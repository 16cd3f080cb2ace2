package compat_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// firstChange runs a consumer up to its first change of a key, which it does not commit.
func firstChange(t *testing.T, c *client.Client, o client.ConsumeOptions) (key string) {
	errStop := errors.New("stop")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := c.Consume(ctx, client.KeyPrefix([]byte("in/")), o, func(_ *client.Tx, changes []client.Change) error {
		key = string(changes[0].Key)
		return errStop
	})
	if !errors.Is(err, errStop) {
		t.Fatalf("the consumer %s: %v", o.Cursor, err)
	}
	return key
}

// addConsumers makes a tenant with a consumer that is in its first load, and one that is in a resync. The latter's token
// comes from the tenant of other. It returns the new tenant's credential.
func addConsumers(t *testing.T, admin *client.Admin, other *client.Client) string {
	ctx := t.Context()
	finishLoad(t, beginLoad(t, admin, "consumers"))
	made, err := admin.CreateCredential(ctx, client.Owner{Tenant: "consumers"}, "")
	must(t, err)
	c := other.WithCredential(made.Credential)
	put := func(key string, value []byte) {
		_, err := c.Put(ctx, []byte(key), value, client.PutOptions{})
		must(t, err)
	}
	put("in/a", nil)
	foreign, err := other.Changes(ctx, client.KeyPrefix([]byte("in/")), client.ChangesOptions{})
	must(t, err)
	put("in/b", nil)
	put("resyncing", foreign.Token)
	firstChange(t, c, client.ConsumeOptions{Cursor: []byte("loading"), InitialState: true, Hold: 48 * time.Hour})
	firstChange(t, c, client.ConsumeOptions{Cursor: []byte("resyncing"), Resync: true, Warn: func(error) {}})
	return made.Credential
}

func checkConsumers(t *testing.T, c *client.Client) {
	list, err := c.Consumers(t.Context())
	must(t, err)
	var got []string
	for _, each := range list {
		got = append(got, fmt.Sprintf("%s %s %t %s %v", each.Cursor, each.Target.GetKeyPrefix(), each.Loading, each.State,
			time.Duration(each.HoldMs)*time.Millisecond))
	}
	want := []string{"loading in/ true CONSUMER_STATE_ACTIVE 48h0m0s", "resyncing in/ true CONSUMER_STATE_ACTIVE 24h0m0s"}
	if !slices.Equal(got, want) {
		t.Errorf("the consumers are %q, want %q", got, want)
	}
	for cursor, want := range map[string]string{"loading": "in/a", "resyncing": "in/b"} {
		if key := firstChange(t, c, client.ConsumeOptions{Cursor: []byte(cursor)}); key != want {
			t.Errorf("the consumer %s continues with %s, want %s", cursor, key, want)
		}
	}
}

// A consumer of 0.3.0 says that it has no hold while the upgrade is not finished, and gets one afterwards.
func TestSampleCursorGetsAHoldAfterTheUpgrade(t *testing.T) {
	eachUserFiles(t, func(t *testing.T, c *cluster, admin *client.Admin) {
		user, warnings := c.client.WithCredential(c.Files.Credential), make(chan error, 10)
		_, closed := user.Consumers(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		ended := make(chan error)
		go func() {
			o := client.ConsumeOptions{Cursor: []byte(cursorKey), Warn: func(err error) { warnings <- err }}
			ended <- user.Consume(ctx, client.StreamPrefix("chat"), o, func(*client.Tx, []client.Change) error { return nil })
		}()
		time.Sleep(time.Second)
		finishUpgrade(t, admin)
		time.Sleep(75 * time.Second)
		list, err := user.Consumers(t.Context())
		must(t, err)
		if !slices.ContainsFunc(list, func(c *vipkvpb.Consumer) bool {
			return string(c.Cursor) == cursorKey && c.State == vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE
		}) {
			t.Errorf("the consumers after the upgrade: %v", list)
		}
		if closed != nil && (len(warnings) != 1 || !errors.Is(<-warnings, client.ErrNotRegistered)) || len(warnings) > 0 {
			t.Errorf("the consumer must warn once if the gate is closed (%v), and otherwise never", closed)
		}
		cancel()
		<-ended
	})
}

package compat_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// addPast gives a stream a past that ends with its deletion, and returns a token from before it.
func (f filler) addPast() []byte {
	ctx := f.t.Context()
	start, err := f.c.Changes(ctx, client.Stream("gone"), client.ChangesOptions{})
	must(f.t, err)
	first, err := f.c.Append(ctx, "gone", []client.Record{{Body: []byte("a")}, {Body: []byte("b")}}, client.AppendOptions{})
	must(f.t, err)
	_, err = f.c.Replace(ctx, "gone", client.Record{Seq: 2, Version: first.Version, Body: []byte("c")})
	must(f.t, err)
	_, err = f.c.Truncate(ctx, "gone", 2)
	must(f.t, err)
	_, err = f.c.DeleteStream(ctx, "gone", nil)
	must(f.t, err)
	return start.Token
}

func checkPast(t *testing.T, c *client.Client, token []byte) {
	b, err := c.Changes(t.Context(), client.Stream("gone"), client.ChangesOptions{WatchOptions: client.WatchOptions{Token: token}})
	must(t, err)
	var kinds []client.ChangeKind
	for _, change := range b.Changes {
		kinds = append(kinds, change.Kind)
	}
	if got, want := fmt.Sprint(kinds), "[append append replace delete_stream truncate]"; got != want {
		t.Errorf("the past of a deleted stream is %s, want %s", got, want)
	}
}

package console

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestImportedTenantOpensOnItsStreams(t *testing.T) {
	cluster, ctx := clienttest.Start(t, 1), t.Context()
	c, err := client.Open(ctx, client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme"), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	open := func() *source { return newSource(Config{Client: c, OfTenant: true}) }
	expect := func(s *source, want string) {
		t.Helper()
		if p, _ := s.page(ctx, "home", nil); err != nil || p.Name != want {
			t.Fatalf("the first page is %s, want %s; %v", p.Name, want, err)
		}
	}
	first := open()
	expect(first, "keys")
	_, err = c.Append(ctx, "garden", []client.Record{{Body: []byte("hi")}}, client.AppendOptions{})
	expect(first, "streams")
	_, err = c.Put(ctx, []byte("vipkv-import/state/garden"), nil, client.PutOptions{})
	expect(open(), "streams")
	_, err = c.Put(ctx, []byte("zone"), nil, client.PutOptions{})
	expect(open(), "keys")
	expect(first, "streams") // an open page does not change under its reader
}

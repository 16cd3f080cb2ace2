package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestDebugLocksShowsOnlyTheTenantsTurns(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	own, other := cluster.Tenant("own"), cluster.Tenant("other")
	cl, err := client.Open(t.Context(), client.Options{Endpoints: cluster.Endpoints(), Credential: own})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var o client.TxnOptions
	for _, key := range strings.Fields("a b c d e f g h i") { // enough for a turn in the first run
		o.Lock = append(o.Lock, []byte(key))
	}
	_, err = cl.TxnWith(t.Context(), o, func(*client.Tx) error {
		for _, c := range []struct{ credential, format, want string }{
			{own, "--json=false", `BLOCKED WRITES\n[0-9a-f]{32} +\S+ +a +\S+s +0\n$`},
			{own, "--json", `"turns":\[{"blocked_writes":0,.*"first_key":"a"`},
			{other, "--json=false", "no locks"},
		} {
			_, out, errs := vipkv(t, "", "-e", cluster.Endpoints()[0], "--credential", c.credential, "debug", "locks", c.format)
			if !regexp.MustCompile(c.want).MatchString(out) {
				t.Errorf("want %s: %s%s", c.want, out, errs)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

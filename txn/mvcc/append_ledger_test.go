package mvcc_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The first sender gets all the room that a plain stream has. Another who loops gets a share, and the others go on.
func TestSendersShareTheRememberedIDs(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: recounts 16 MiB of rows after each send")
	}
	const idBytes = 2060 // about
	c, name, ids := newCluster(), strings.Repeat("\x00", 1000), 0
	c.lifecycle = true
	must(t, c.setMembers(adding(name, "ann", "bob")))
	for {
		batch := withIDs(name)
		for range 200 {
			batch.Records, ids = append(batch.Records, &vipkvpb.Record{ClientId: fmt.Sprint(ids), Body: make([]byte, 100)}), ids+1
		}
		var full *rpcerr.TailFullError
		if _, err := c.remember(batch, weekMillis); isAs(err, &full) && full.Bytes+201*idBytes > mvcc.RememberedBytesMax {
			break
		} else if err != nil || ids*idBytes > mvcc.RememberedBytesMax {
			t.Fatalf("after %d ids: %v", ids, err)
		}
	}
	send := func(user string, id int, rememberMs int64) error {
		_, err := ask[*vipkvpb.SendResponse](c, &vipkvpb.SendRequest{Stream: []byte(name), User: user, ClientId: fmt.Sprint(id), RememberMs: rememberMs})
		return err
	}
	n := 0
	for n < 1000 && send("ann", n, weekMillis) == nil {
		n++
	}
	if err := send("ann", n, weekMillis); !isA[*rpcerr.ThrottledError](err) || n < 450 || n > 520 {
		t.Fatalf("after %d sends: %v", n, err)
	}
	must(t, send("bob", 0, weekMillis))
	must(t, send("ann", 0, weekMillis)) // a retry
	must(t, send("ann", n, 0))
	if c.beforeUsers = true; !isA[*rpcerr.TailFullError](send("bob", 1, weekMillis)) {
		t.Error("the reserve is used before its gate is open")
	}
	c.beforeUsers = false
	c.tick(weekMillis + 13*hourMillis)
	must(t, send("ann", n+1, weekMillis))
}

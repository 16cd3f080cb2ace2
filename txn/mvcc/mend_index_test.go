package mvcc_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// mendIndex returns the number of entries that it has changed.
func (c *cluster) mendIndex(t rapid.TB) int64 {
	m := mvcc.IndexMending{Now: c.tick(1), Write: c.writeMended, Each: func(start, end []byte, visit func(k, v []byte) error) error {
		lower, upper := keys.DataSpan(start, end)
		it, err := c.store.NewView().NewIter(storage.IterOptions{Lower: lower, Upper: upper})
		for ok := it.SeekGE(lower); ok && err == nil; ok = it.Next() {
			err = visit(it.Item())
		}
		return err
	}}
	check(t, m.DropStale(testTenant))
	check(t, m.AddMissing(testTenant))
	c.tick(1000)
	return m.Added + m.Dropped
}

// forgetUser does what EraseUser does.
func (c *cluster) forgetUser(t rapid.TB, user string) {
	for _, entry := range c.listed(t, user, false, 0) {
		if err := c.setMembers(removing(string(entry.Stream), user)); !isA[*rpcerr.StreamConflictError](err) {
			check(t, err)
		}
	}
	c.eraseLeft(t, user)
}

// drawChatHistory returns each state that some conversations have had, also within their transactions, and these.
func drawChatHistory(t *rapid.T, c *cluster) (views []storage.Reader, txns []*membersTxn) {
	views = []storage.Reader{nil}
	for range rapid.IntRange(1, 12).Draw(t, "steps") {
		room, user := rapid.SampledFrom(roomNames()).Draw(t, "room"), rapid.SampledFrom(userNames()).Draw(t, "user")
		r := adding(room, user)
		switch rapid.IntRange(0, 3).Draw(t, "step") {
		case 0:
			c.forgetUser(t, user)
			views = append(views, c.store.NewView())
			continue
		case 1:
			r.Set, r.Remove = nil, []string{user}
		}
		x := c.membersTxn(r)
		check(t, x.prewrite())
		views, txns = append(views, c.store.NewView()), append(txns, x)
		if check(t, x.settle(x.commit)); len(r.Set) > 0 {
			_, err := ask[*vipkvpb.SendResponse](c, &vipkvpb.SendRequest{Stream: []byte(room), User: user, Body: []byte("secret")})
			check(t, err)
		}
		views = append(views, c.store.NewView())
	}
	return views, txns
}

// Each range comes back at any age, or empty, and the transactions that were in flight end either way.
func TestMendedIndexFindsAllMembersAndSenders(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster()
		c.lifecycle = true
		for _, key := range [][]byte{keys.Index(testTenant, []byte{byte(keys.Left)}), keys.StreamPrefix(testTenant, []byte(roomNames()[0]))} {
			if !c.split(key) {
				t.Fatalf("no split at %q", key)
			}
		}
		views, txns := drawChatHistory(t, c)
		if changed := c.mendIndex(t); changed != 0 {
			t.Fatalf("%d entries of a sound index were changed", changed)
		}
		var kept []storage.Reader
		for range c.bytes {
			kept = append(kept, views[rapid.IntRange(0, len(views)-1).Draw(t, "age")])
		}
		c.recoverFrom(t, kept)
		c.mendIndex(t)
		if changed := c.mendIndex(t); changed != 0 {
			t.Fatalf("a second repair has changed %d entries", changed)
		}
		pending := c.settlePending(t, txns)
		for _, user := range userNames() {
			inbox := c.listed(t, user, false, 0)
			for _, room := range roomNames() {
				member := c.inboxEntry(t, user, []byte(room)).Conversation != nil
				listed := slices.ContainsFunc(inbox, func(e *internalpb.IndexEntry) bool { return string(e.Stream) == room })
				if member && !listed || listed && !member && !pending {
					t.Fatalf("%q in %q: member %t, in the inbox %t", user, room, member, listed)
				}
			}
			c.forgetUser(t, user)
		}
		for _, room := range roomNames() {
			page, err := c.read(&vipkvpb.ReadRequest{Stream: []byte(room)}, nil)
			check(t, err)
			if slices.ContainsFunc(page.Records, func(r *vipkvpb.Record) bool { return r.Sender != "" || bytes.Equal(r.Body, []byte("secret")) }) {
				t.Fatalf("after the erasure of all users, %q has %v", room, page.Records)
			}
		}
		for n, size := range c.bytes {
			if stored := c.store.Bytes(c.span(n)); stored != size {
				t.Fatalf("range %d counts %d bytes, and has %d", n, size, stored)
			}
		}
	})
}

// settlePending commits or aborts the transaction that locks a head, and reports whether there is one.
func (c *cluster) settlePending(t *rapid.T, txns []*membersTxn) bool {
	for _, room := range roomNames() {
		_, err := c.head(room)
		locked, ok := errors.AsType[*mvcc.LockedError](err)
		if !ok {
			check(t, err)
			continue
		}
		x := txns[slices.IndexFunc(txns, func(x *membersTxn) bool { return x.start == locked.Start })]
		check(t, x.settle(rapid.SampledFrom([]uint64{0, x.commit}).Draw(t, "commit")))
		return true
	}
	return false
}

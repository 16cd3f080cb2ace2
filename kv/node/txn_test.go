package node_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// splitAt splits the ranges of a tenant at plain keys.
func (c *cluster) splitAt(tenant string, at ...string) {
	c.t.Helper()
	for _, key := range at {
		k := keys.Plain(proto.TenantID(c.tenantID(tenant)), []byte(key))
		if _, err := c.admin.Admin().SplitRange(c.t.Context(), k); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Clients move money between accounts in three ranges. The sum must stay the same at all times.
func TestTransfersBetweenRanges(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx := c.tenant("acme"), t.Context()
	c.splitAt("acme", "account/2", "account/4")
	const accounts, opening, clients, transfers = 6, 100, 4, 25
	key := func(i int) []byte { return fmt.Appendf(nil, "account/%d", i) }
	move := func(tx *client.Tx, i, amount int) error {
		item, err := tx.Get(ctx, key(i))
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return err
		}
		has, _ := strconv.Atoi(string(item.Value)) // 0 for a new account
		tx.Put(key(i), strconv.AppendInt(nil, int64(has+amount), 10))
		return nil
	}
	sum := func() (sum int) {
		_, err := acme.Txn(ctx, func(tx *client.Tx) error {
			sum = 0
			for item, err := range tx.Scan(ctx, []byte("account/"), client.PrefixEnd([]byte("account/"))) {
				if err != nil {
					return err
				}
				has, err := strconv.Atoi(string(item.Value))
				if err != nil {
					return err
				}
				sum += has
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		return sum
	}
	_, err := acme.Txn(ctx, func(tx *client.Tx) (err error) {
		for i := range accounts {
			err = errors.Join(err, move(tx, i, opening))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for n := range clients {
		all.Go(func() {
			for i := range transfers {
				_, err := acme.Txn(ctx, func(tx *client.Tx) error {
					return errors.Join(move(tx, (n+i)%accounts, -1), move(tx, (n+2*i+1)%accounts, 1))
				})
				if err != nil {
					t.Error(err)
				}
				if i%5 == 0 {
					if got := sum(); got != accounts*opening {
						t.Errorf("the accounts have %d", got)
					}
				}
			}
		})
	}
	all.Wait()
	if got := sum(); got != accounts*opening {
		t.Errorf("in the end the accounts have %d", got)
	}
}

// Of several doctors on call, each may leave only while another one stays. Their keys lie in two ranges, and each
// transaction changes only its own key.
func TestNoWriteSkew(t *testing.T) {
	c := newCluster(t, 1)
	acme, ctx := c.tenant("acme"), t.Context()
	c.splitAt("acme", "oncall/2")
	const doctors = 4
	key := func(i int) []byte { return fmt.Appendf(nil, "oncall/%d", i) }
	count := func(tx *client.Tx) (n int, err error) {
		for _, err := range tx.Scan(ctx, []byte("oncall/"), client.PrefixEnd([]byte("oncall/"))) {
			if err != nil {
				return 0, err
			}
			n++
		}
		return n, nil
	}
	for round := range 5 {
		var all sync.WaitGroup
		for i := range doctors {
			if _, err := acme.Put(ctx, key(i), nil, client.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		for i := range doctors {
			all.Go(func() {
				_, err := acme.Txn(ctx, func(tx *client.Tx) error {
					n, err := count(tx)
					if err == nil && n > 1 {
						tx.Delete(key(i))
					}
					return err
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		_, err := acme.Txn(ctx, func(tx *client.Tx) error {
			n, err := count(tx)
			if err == nil && n != 1 {
				t.Errorf("round %d: %d doctors are on call", round, n)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// All clients count on one key. Nothing may get lost, and no number may be returned twice.
func TestClientsCountOnOneKey(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx := c.tenant("acme"), t.Context()
	const clients, each = 16, 25
	seen := make(chan int64, clients*each)
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			for range each {
				n, _, err := acme.Add(ctx, []byte("count"), 1, client.NumberOptions{})
				if err != nil {
					t.Error(err)
				}
				seen <- n
			}
		})
	}
	all.Wait()
	close(seen)
	numbers := map[int64]bool{}
	for n := range seen {
		numbers[n] = true
	}
	last, _, err := acme.SetMax(ctx, []byte("count"), 0, client.NumberOptions{})
	if err != nil || last != clients*each || len(numbers) != clients*each {
		t.Errorf("%d different numbers, the last is %d, %v", len(numbers), last, err)
	}
}

// A member sends messages and counts them until the permission is deleted. No message comes after the deletion.
func TestAppendWithAPermission(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx, member := c.tenant("acme"), t.Context(), []byte("member/ada")
	c.splitAt("acme", "n", "z")
	if _, err := acme.Put(ctx, member, nil, client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	var revoked client.Written
	var revoking sync.WaitGroup
	sent := 0
	for ; ; sent++ {
		if sent == 5 {
			revoking.Go(func() {
				var err error
				if revoked, err = acme.Delete(ctx, member, client.DeleteOptions{}); err != nil {
					t.Error(err)
				}
			})
		}
		w, err := acme.Txn(ctx, func(tx *client.Tx) error {
			tx.Append("room", client.Record{Body: []byte("hello")})
			tx.Put([]byte("sent"), fmt.Append(nil, sent+1))
			_, err := tx.Get(ctx, member)
			return err
		})
		if errors.Is(err, client.ErrNotFound) {
			break
		}
		if err != nil || w.Appended[0].FirstSeq != uint64(sent+1) || t.Failed() {
			t.Fatalf("message %d: %+v, %v", sent+1, w, err)
		}
	}
	revoking.Wait()
	h, err := acme.Head(ctx, "room")
	if err != nil || h.LastSeq != uint64(sent) || h.LastVersion >= revoked.Version {
		t.Errorf("%d messages, revoked at %d: %+v, %v", sent, revoked.Version, h, err)
	}
	if count, err := acme.Get(ctx, []byte("sent")); err != nil || count.Version != h.LastVersion {
		t.Errorf("the count has another version than the last message: %+v, %v", count, err)
	}
}

// One record goes to 5,000 inboxes. After a split, the same request finds it in all of them.
func TestFanOut(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx := c.tenant("acme"), t.Context()
	id, err := acme.NewRequestID(ctx)
	if err != nil {
		t.Fatal(err)
	}
	appends := make([]client.Append, 5000)
	for i := range appends {
		appends[i] = client.Append{Stream: fmt.Sprint("inbox/", i), Records: []client.Record{{Body: make([]byte, 80)}}}
	}
	for round, name := range []string{"inbox/2", "inbox/4"} {
		at := keys.StreamPrefix(proto.TenantID(c.tenantID("acme")), []byte(name))
		if _, err := c.admin.Admin().SplitRange(ctx, at); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		outcomes, err := acme.BatchAppend(ctx, appends, client.BatchAppendOptions{RequestID: id})
		t.Logf("round %d took %s", round, time.Since(began))
		for i, o := range outcomes {
			if err != nil || o.LastSeq != 1 || round == 1 && !o.Duplicate {
				t.Fatalf("round %d, inbox %d: %+v, %v", round, i, o, err)
			}
		}
	}
	records := uint64(0)
	for s, err := range acme.Streams(ctx, "inbox/") {
		if err != nil {
			t.Fatal(err)
		}
		records += s.Head.LastSeq
	}
	if records != 5000 {
		t.Errorf("the inboxes have %d records", records)
	}
}

// Keys are written while a DeleteRange passes over them. Exactly the keys with a newer version stay.
func TestDeleteRangeBesideWrites(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx := c.tenant("acme"), t.Context()
	c.splitAt("acme", "3", "6")
	var fill client.Transaction
	for i := range 100 {
		fill.Mutations = append(fill.Mutations, client.Mutation{Key: fmt.Append(nil, i)})
	}
	if _, err := acme.Commit(ctx, fill); err != nil {
		t.Fatal(err)
	}
	var writers sync.WaitGroup
	written := make([]client.Written, len(fill.Mutations))
	for i, m := range fill.Mutations {
		writers.Go(func() {
			_, err := acme.Get(ctx, m.Key) // puts the key into the leader's memory
			if i%2 == 0 {
				written[i], err = acme.Put(ctx, m.Key, nil, client.PutOptions{})
			}
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				t.Error(err)
			}
		})
	}
	d, err := acme.DeleteRange(ctx, nil, nil, client.DeleteRangeOptions{})
	if writers.Wait(); err != nil {
		t.Fatal(err)
	}
	for i, m := range fill.Mutations {
		if _, err := acme.Get(ctx, m.Key); (err == nil) != (written[i].Version > d.At) {
			t.Errorf("key %s, written at %d, deleted up to %d: %v", m.Key, written[i].Version, d.At, err)
		}
	}
}

// With snapshot isolation, a transaction runs again for changes of the keys that it writes, and for no others.
func TestSnapshotIsolation(t *testing.T) {
	c := newCluster(t, 1)
	acme, ctx := c.tenant("acme"), t.Context()
	c.splitAt("acme", "c")
	large := []string{"l1", "l2", "l3", "l4", "l5"} // too much for one BatchGet
	for _, key := range large {
		if _, err := acme.Put(ctx, []byte(key), make([]byte, 1<<20), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for changed, want := range map[string]int{"read": 1, "scanned": 1, "both": 2, "written": 2, "l5": 2} {
		runs := 0
		_, err := acme.TxnWith(ctx, client.TxnOptions{Snapshot: true}, func(tx *client.Tx) (err error) {
			for _, key := range []string{"read", "both"} {
				if _, err := tx.Get(ctx, []byte(key)); err != nil && !errors.Is(err, client.ErrNotFound) {
					return err
				}
			}
			for _, err := range tx.Scan(ctx, []byte("s"), []byte("t")) {
				if err != nil {
					return err
				}
			}
			for _, key := range append(large, "both", "written") {
				tx.Put([]byte(key), nil)
			}
			if runs++; runs == 1 {
				_, err = acme.Put(ctx, []byte(changed), nil, client.PutOptions{})
			}
			return err
		})
		if err != nil || runs != want {
			t.Errorf("a change of %q: %d runs, %v", changed, runs, err)
		}
	}
}

// With snapshot isolation, two transactions could both see a balance, and both subtract it by a NumberChange.
func TestSnapshotWatchesNumbersThatWereRead(t *testing.T) {
	cl, ctx, key := newCluster(t, 1).tenant("acme"), t.Context(), []byte("n")
	if _, _, err := cl.Add(ctx, key, 1, client.NumberOptions{}); err != nil {
		t.Fatal(err)
	}
	for how, want := range map[string]int{"get": 2, "scan to z": 2, "scan to n": 1} {
		runs := 0
		_, err := cl.TxnWith(ctx, client.TxnOptions{Snapshot: true}, func(tx *client.Tx) (err error) {
			if end, scans := strings.CutPrefix(how, "scan to "); scans {
				for _, failure := range tx.Scan(ctx, nil, []byte(end)) {
					err = failure
				}
			} else {
				_, err = tx.Get(ctx, key)
			}
			tx.Numbers = []client.NumberChange{{Key: key, N: -1}}
			if runs++; runs == 1 && err == nil {
				_, _, err = cl.Add(ctx, key, -1, client.NumberOptions{})
			}
			return err
		})
		if err != nil || runs != want {
			t.Errorf("%s: %d runs, %v", how, runs, err)
		}
	}
}

// A transaction at both limits passes the client, admission and one range. One more byte is refused.
func TestLargestTransaction(t *testing.T) {
	c := newCluster(t, 1)
	acme, ctx := c.tenant("acme"), t.Context()
	const count, keyBytes, valueBytes = 100_000, 6, 161
	var all client.Transaction
	for i := range count {
		all.Mutations = append(all.Mutations, client.Mutation{Key: fmt.Appendf(nil, "%06d", i), Value: make([]byte, valueBytes)})
	}
	last := &all.Mutations[count-1]
	last.Value = make([]byte, valueBytes+16<<20-count*(keyBytes+valueBytes)+1)
	if _, err := acme.Commit(ctx, all); !errors.As(err, new(*rpcerr.TooLargeError)) {
		t.Fatalf("one byte too many: %v", err)
	}
	last.Value = last.Value[1:]
	var got client.Progress
	all.Progress = func(p client.Progress) { got = p }
	w, err := acme.Commit(ctx, all)
	if err != nil || got.Total != count || got.Prepared == 0 {
		t.Fatalf("%v, after the progress %+v", err, got)
	}
	found := 0
	for item, err := range acme.Scan(ctx, client.ScanOptions{KeysOnly: true}) {
		if found++; err != nil || item.Version != w.Version {
			t.Fatalf("%v, %v; want version %d", item, err, w.Version)
		}
	}
	if found != count {
		t.Errorf("%d keys", found)
	}
}

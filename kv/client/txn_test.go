package client_test

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// list returns the items of a scan as "key=value", and stops after limit items.
func list(ctx context.Context, tx *client.Tx, start, end string, limit int) (string, error) {
	var out []string
	for item, err := range tx.Scan(ctx, []byte(start), []byte(end)) {
		if err != nil {
			return "", err
		}
		if out = append(out, string(item.Key)+"="+string(item.Value)); len(out) == limit {
			break
		}
	}
	return strings.Join(out, " "), nil
}

func TestTxnSeesItsOwnWrites(t *testing.T) {
	cl := open(t, clienttest.Start(t, 1), client.Options{})
	ctx := t.Context()
	for _, k := range []string{"a", "c", "e"} {
		if _, err := cl.Put(ctx, []byte(k), []byte("0"), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	_, err := cl.Txn(ctx, func(tx *client.Tx) error {
		tx.Put([]byte("b"), []byte("1"))
		tx.Put([]byte("c"), []byte("1"))
		tx.Put([]byte("c"), []byte("2"))
		tx.Delete([]byte("e"))
		tx.Put([]byte("f"), []byte("1"))
		if item, err := tx.Get(ctx, []byte("c")); err != nil || string(item.Value) != "2" {
			t.Errorf("c: %v, %v", item, err)
		}
		if _, err := tx.Get(ctx, []byte("e")); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("e: %v", err)
		}
		for end, want := range map[string]string{"": "a=0 b=1 c=2 f=1", "c": "a=0 b=1", "f": "a=0 b=1 c=2"} {
			if got, err := list(ctx, tx, "", end, 0); err != nil || got != want {
				t.Errorf("scan to %q: %q, %v", end, got, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = cl.Txn(ctx, func(tx *client.Tx) error {
		if got, err := list(ctx, tx, "", "", 0); err != nil || got != "a=0 b=1 c=2 f=1" {
			t.Errorf("afterwards: %q, %v", got, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// Another client writes a key while a transaction runs. The transaction must run again if it has read that key, or a
// span with that key, and must commit at once otherwise.
func TestTxnRunsAgain(t *testing.T) {
	for name, c := range map[string]struct {
		read  string // "get KEY", or "scan LIMIT"
		other string // the key that another client writes meanwhile
		again bool
	}{
		"the key":                  {"get b", "b", true},
		"another key":              {"get b", "c", false},
		"a key that did not exist": {"get x", "x", true},
		"in the span":              {"scan 0", "bb", true},
		"after the part seen":      {"scan 1", "c", false},
		"in the part seen":         {"scan 2", "a", true},
	} {
		t.Run(name, func(t *testing.T) {
			cl := open(t, clienttest.Start(t, 1), client.Options{})
			ctx := t.Context()
			write := func(key string) {
				if _, err := cl.Put(ctx, []byte(key), nil, client.PutOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			for _, k := range []string{"a", "b", "c"} {
				write(k)
			}
			runs := 0
			_, err := cl.Txn(ctx, func(tx *client.Tx) error {
				runs++
				how, arg, _ := strings.Cut(c.read, " ")
				var err error
				if how == "get" {
					_, err = tx.Get(ctx, []byte(arg))
				} else {
					limit, _ := strconv.Atoi(arg)
					_, err = list(ctx, tx, "", "", limit)
				}
				if err != nil && !errors.Is(err, client.ErrNotFound) {
					return err
				}
				if runs == 1 {
					write(c.other)
				}
				tx.Put([]byte("result"), nil)
				return nil
			})
			if err != nil || (runs > 1) != c.again {
				t.Errorf("%d runs, %v", runs, err)
			}
		})
	}
}

func TestTxnEndsWithTheCallersError(t *testing.T) {
	cl := open(t, clienttest.Start(t, 1), client.Options{})
	mine := errors.New("not today")
	_, err := cl.Txn(t.Context(), func(tx *client.Tx) error {
		tx.Put([]byte("a"), nil)
		return mine
	})
	if !errors.Is(err, mine) {
		t.Errorf("%v", err)
	}
	if _, err := cl.Get(t.Context(), []byte("a")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the transaction has an effect: %v", err)
	}
}

func TestTxnGivesUp(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{})
	cluster.Before(first("Commit", 1000, answer(&rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{}})))
	ctx, cancel := context.WithCancel(t.Context())
	runs := 0
	_, err := cl.Txn(ctx, func(tx *client.Tx) error {
		if runs++; runs == 5 {
			cancel()
		}
		tx.Put([]byte("a"), nil)
		return nil
	})
	if err == nil || runs != 5 {
		t.Errorf("%d runs, %v", runs, err)
	}
}

func TestTxnsCount(t *testing.T) {
	cl := open(t, clienttest.Start(t, 1), client.Options{})
	ctx, all := t.Context(), sync.WaitGroup{}
	const clients, each = 4, 10
	for range clients {
		all.Go(func() {
			for range each {
				_, err := cl.Txn(ctx, func(tx *client.Tx) error {
					item, err := tx.Get(ctx, []byte("n"))
					if err != nil && !errors.Is(err, client.ErrNotFound) {
						return err
					}
					tx.Put([]byte("n"), slices.Concat(item.Value, []byte("x")))
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if item, err := cl.Get(ctx, []byte("n")); err != nil || len(item.Value) != clients*each {
		t.Errorf("%d increments, %v", len(item.Value), err)
	}
}

// A commit got no answer, and its retry was refused because a key existed. The first attempt could still take effect
// after a deletion of that key, but Txn ran the function again.
func TestTxnIsNotRepeatedWhileItsOutcomeIsUnknown(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl, ctx, runs := open(t, cluster, client.Options{}), t.Context(), 0
	cluster.Before(first("Commit", 1, answer(rpcerr.Ambiguous("in flight"))))
	_, err := cl.Txn(ctx, func(tx *client.Tx) (err error) {
		runs++
		tx.Append("s", client.Record{})
		if _, err = tx.Get(ctx, []byte("a")); errors.Is(err, client.ErrNotFound) {
			_, err = cl.Put(ctx, []byte("a"), nil, client.PutOptions{})
		}
		return err
	})
	var unknown *rpcerr.AmbiguousError
	if !errors.As(err, &unknown) || runs != 1 {
		t.Errorf("%d runs, %v", runs, err)
	}
}

// Transactions that lock their keys run once each, in whichever order they name the keys, and also after a failure.
func TestTxnsWithLocksRunOnce(t *testing.T) {
	cl, ctx := open(t, clienttest.Start(t, 1), client.Options{}), t.Context()
	putEach(t, cl, "a")
	var all sync.WaitGroup
	var runs atomic.Int32
	for n := range 20 {
		all.Go(func() {
			o := client.TxnOptions{Lock: [][]byte{{"ab"[n%2]}, {"ba"[n%2]}}}
			want := map[bool]error{true: errors.New("not today")}[n%5 == 0]
			_, err := cl.TxnWith(ctx, o, func(tx *client.Tx) error {
				runs.Add(1)
				item, err := tx.Get(ctx, []byte("a"))
				tx.Put(item.Key, append(item.Value, 'x'))
				return cmp.Or(err, want)
			})
			if !errors.Is(err, want) {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if item, err := cl.Get(ctx, []byte("a")); err != nil || len(item.Value) != 16 || runs.Load() != 20 {
		t.Errorf("%d increments in %d runs, %v", len(item.Value), runs.Load(), err)
	}
}

// After a deadlock or a conflict, the next run of a transaction begins with the lock of the key.
func TestTxnRunsAgainWithItsLocks(t *testing.T) {
	for method, refusal := range map[string]error{
		"Lock":   &rpcerr.DeadlockError{Deadlock: &vipkvpb.Deadlock{}},
		"Commit": &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{}},
	} {
		cluster := clienttest.Start(t, 1)
		cl, ctx := open(t, cluster, client.Options{}), t.Context()
		putEach(t, cl, "a")
		cluster.Before(first(method, 1, answer(refusal)))
		var locks []int // calls of Lock before each run
		_, err := cl.Txn(ctx, func(tx *client.Tx) error {
			locks = append(locks, len(cluster.Calls("Lock")))
			if method == "Lock" {
				return tx.Lock(ctx, []byte("a"))
			}
			item, err := tx.Get(ctx, []byte("a"))
			tx.Put(item.Key, nil)
			return err
		})
		want := map[string][]int{"Lock": {0, 3}, "Commit": {0, 1}}[method] // 3: refused, released, taken
		if err != nil || !slices.Equal(locks, want) {
			t.Errorf("after a refused %s: %v calls of Lock, %v", method, locks, err)
		}
	}
}

// Keys that were already locked counted twice towards the limit, so the fifth key was never locked.
func TestTxnLocksOneMoreKeyAfterAConflict(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl, ctx := open(t, cluster, client.Options{}), t.Context()
	putEach(t, cl, "abcde")
	cluster.Before(first("Commit", 2, answer(&rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{}})))
	var locks []int // calls of Lock before each run
	_, err := cl.Txn(ctx, func(tx *client.Tx) error {
		locks = append(locks, len(cluster.Calls("Lock")))
		for _, key := range []byte("abcde")[:min(5, 3+len(locks))] {
			if _, err := tx.Get(ctx, []byte{key}); err != nil {
				return err
			}
			tx.Put([]byte{key}, nil)
		}
		return nil
	})
	if err != nil || !slices.Equal(locks, []int{0, 4, 14}) { // 4 taken, 4 released, 5 taken, and the turn
		t.Errorf("%v calls of Lock, %v", locks, err)
	}
}

// Transactions without locks overtook those that waited for a lock, until these ran out of time.
func TestTxnDoesNotOvertakeWaitingOnes(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl, ctx, key := open(t, cluster, client.Options{}), t.Context(), []byte("a")
	waits, proceed := make(chan struct{}), make(chan struct{})
	cluster.Before(first("Lock", 1, func(context.Context, clienttest.Call) error {
		close(waits)
		<-proceed
		return nil
	}))
	var waiting sync.WaitGroup
	waiting.Go(func() {
		_, _ = cl.TxnWith(ctx, client.TxnOptions{Lock: [][]byte{key}}, func(*client.Tx) error { return nil })
	})
	<-waits
	runs := 0
	_, err := cl.Txn(ctx, func(tx *client.Tx) error {
		runs++
		tx.Add(key, 1)
		_, err := tx.Get(ctx, key)
		return err
	})
	if locks, commits := len(cluster.Calls("Lock")), len(cluster.Calls("Commit")); err != nil || runs != 2 || locks != 3 || commits != 1 {
		t.Errorf("%d runs, %d calls of Lock, %d commits, %v", runs, locks, commits, err)
	}
	close(proceed)
	waiting.Wait()
}

// A scan returns "a" and "b" and then fails, or fails at once. The caller ignores the error. The transaction must
// conflict with a write to a key that the caller has seen, and with no other.
func TestFailedScanWatchesThePartSeen(t *testing.T) {
	for _, c := range []struct {
		start, other string
		pages, runs  int
	}{{"", "b", 0, 1}, {"", "c", 1, 1}, {"a", "b", 1, 2}} {
		cluster := clienttest.Start(t, 1)
		cl, ctx := open(t, cluster, client.Options{}), t.Context()
		write := func(key string) {
			if _, err := cl.Put(ctx, []byte(key), nil, client.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		for _, k := range []string{"a", "b", "c"} {
			write(k)
		}
		cluster.Before(func(_ context.Context, call clienttest.Call) error {
			if r, ok := call.Request.(*vipkvpb.ScanRequest); ok {
				if r.Limit = 2; c.pages == 0 || len(r.ResumeToken) > 0 {
					return rpcerr.Invalid("scan", "is refused by the test")
				}
			}
			return nil
		})
		runs := 0
		_, err := cl.Txn(ctx, func(tx *client.Tx) error {
			if _, err := list(ctx, tx, c.start, "", 0); err == nil {
				t.Error("the scan did not fail")
			}
			if runs++; runs == 1 {
				write(c.other)
			}
			tx.Put([]byte("result"), nil)
			return nil
		})
		if err != nil || runs != c.runs {
			t.Errorf("%+v: %d runs, %v", c, runs, err)
		}
	}
}

package client_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// withLetters returns a client whose keys a, c, e and g have the value 0.
func withLetters(t *testing.T) *client.Client {
	t.Helper()
	cl := open(t, clienttest.Start(t, 1), client.Options{})
	for _, k := range "aceg" {
		if _, err := cl.Put(t.Context(), []byte{byte(k)}, []byte("0"), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	return cl
}

func pairs(items []client.Item) string {
	var out []string
	for _, item := range items {
		out = append(out, string(item.Key)+"="+string(item.Value))
	}
	return strings.Join(out, " ")
}

func scanAll(t *testing.T, tx *client.Tx, o client.TxScanOptions, each func(client.Item)) (items []client.Item) {
	t.Helper()
	for item, err := range tx.ScanWith(t.Context(), o) {
		if err != nil {
			t.Fatal(err)
		}
		if items = append(items, item); each != nil {
			each(item)
		}
	}
	return items
}

func TestTxnScansWithOptionsAndBatchGets(t *testing.T) {
	_, err := withLetters(t).Txn(t.Context(), func(tx *client.Tx) error {
		tx.Put([]byte("b"), []byte("1"))
		tx.Delete([]byte("g"))
		tx.Add([]byte("e"), 5)
		tx.Add([]byte("h"), 2)
		for want, o := range map[string]client.TxScanOptions{
			"h=2 e=5 c=0 b=1 a=0": {Reverse: true},
			"e=5 c=0":             {Reverse: true, End: []byte("h"), Limit: 2},
			"a= b= c=":            {KeysOnly: true, Limit: 3},
		} {
			if got := pairs(scanAll(t, tx, o, nil)); got != want {
				t.Errorf("%+v: %q, want %q", o, got, want)
			}
		}
		var keys [][]byte
		for _, k := range "hgxebaa" {
			keys = append(keys, []byte{byte(k)})
		}
		items, err := tx.BatchGet(t.Context(), keys)
		if got := pairs(items); got != "h=2 e=5 b=1 a=0 a=0" {
			t.Errorf("batch: %q", got)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestTxnMayWriteDuringAScan(t *testing.T) {
	_, err := withLetters(t).Txn(t.Context(), func(tx *client.Tx) error {
		got := pairs(scanAll(t, tx, client.TxScanOptions{}, func(item client.Item) {
			tx.Put([]byte(string(item.Key)+"+"), nil)
			tx.Delete([]byte("c"))
			tx.Add([]byte("g"), 1)
		}))
		if got != "a=0 e=0 g=2" {
			t.Errorf("got %q", got)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestTxnConflictsOnlyWithWhatItHasSeen(t *testing.T) {
	reverse := func(tx *client.Tx) { scanAll(t, tx, client.TxScanOptions{Reverse: true, Limit: 2}, nil) }
	batch := func(tx *client.Tx) { _, _ = tx.BatchGet(t.Context(), [][]byte{[]byte("a"), []byte("b")}) }
	many := func(tx *client.Tx) {
		for i := range 1200 {
			start := fmt.Appendf(nil, "dir/%04d/", i)
			scanAll(t, tx, client.TxScanOptions{Start: start, End: client.PrefixEnd(start)}, nil)
			scanAll(t, tx, client.TxScanOptions{Start: []byte("a"), End: []byte("b")}, nil)
		}
	}
	for _, c := range []struct {
		read    func(*client.Tx)
		changed string
		runs    int
	}{
		{reverse, "e", 2}, {reverse, "z", 2}, {reverse, "d", 1},
		{batch, "a", 2}, {batch, "b", 2}, {batch, "c", 1},
		{many, "dir/0007/file", 2}, {many, "c", 1},
	} {
		cl, runs := withLetters(t), 0
		var at uint64
		w, err := cl.Txn(t.Context(), func(tx *client.Tx) (err error) {
			if at, err = tx.Timestamp(t.Context()); err != nil {
				return err
			}
			if runs++; runs == 1 {
				c.read(tx)
				_, err = cl.Put(t.Context(), []byte(c.changed), nil, client.PutOptions{})
			}
			tx.Put([]byte("0"), nil)
			return err
		})
		if err != nil || runs != c.runs || at == 0 || w.Version <= at {
			t.Errorf("a change of %s: %d runs, read at %d, written at %d: %v", c.changed, runs, at, w.Version, err)
		}
	}
}

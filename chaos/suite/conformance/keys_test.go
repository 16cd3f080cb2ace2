package conformance

import (
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// snapshot checks that a read-only transaction sees nothing of a transaction that commits between its reads.
func snapshot(t tenant) {
	ctx := t.Context()
	setBoth := func(value string) {
		_, err := t.c.Txn(ctx, func(tx *client.Tx) error {
			tx.Put([]byte("a"), []byte(value))
			tx.Put([]byte("b"), []byte(value))
			return nil
		})
		must(t, err)
	}
	setBoth("1")
	var seen string
	_, err := t.c.Txn(ctx, func(tx *client.Tx) error {
		a, errA := tx.Get(ctx, []byte("a"))
		setBoth("2")
		b, errB := tx.Get(ctx, []byte("b"))
		seen = fmt.Sprintf("a=%s b=%s", a.Value, b.Value)
		return errors.Join(errA, errB)
	})
	must(t, err)
	t.expect(seen, "a=1 b=1")
}

func expiry(t tenant) {
	ctx := t.Context()
	t.expect(outcome(t.c.Put(ctx, []byte("long"), nil, client.PutOptions{TTL: time.Hour})), "ok")
	t.expect(outcome(t.c.Put(ctx, []byte("short"), nil, client.PutOptions{TTL: time.Millisecond})), "ok")
	var err error
	for began := time.Now(); err == nil && time.Since(began) < patience; time.Sleep(5 * time.Millisecond) {
		_, err = t.c.Get(ctx, []byte("short"))
	}
	if !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a key after its time to live: %v", err)
	}
	t.expect(outcome(t.c.Get(ctx, []byte("long"))), "ok")
}

func sizes(t tenant) {
	put := func(keyBytes, valueBytes int) string {
		return outcome(t.c.Put(t.Context(), make([]byte, keyBytes), make([]byte, valueBytes), client.PutOptions{}))
	}
	t.expect(put(1000, 1<<20), "ok")
	t.expect(put(5000, 1), "TooLarge")
	t.expect(put(1, 2<<20), "TooLarge")
}

package bubble_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func TestRaisedQuotaWakesWatchesAndConsumers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := newMetered(t, options(t))
		defer m.close()
		ctx, cancel := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		defer func() { cancel(); readers.Wait() }()
		cl, key := m.through[1], []byte("in/key")
		m.setQuota(client.QuotaChange{UnitsPerSecond: new(uint64(10))})
		_, err := cl.Put(ctx, []byte("large"), make([]byte, 1000<<10), client.PutOptions{}) // a debt of 100 s
		must(t, err)
		watched := make(chan error, 1)
		readers.Go(func() {
			for _, err := range cl.Watch(ctx, client.KeyPrefix([]byte("in/")), client.WatchOptions{}) {
				watched <- err
				return
			}
		})
		time.Sleep(3 * time.Second)
		m.setQuota(client.QuotaChange{UnitsPerSecond: new(uint64(10_000))})
		time.Sleep(5 * time.Second)
		if len(watched) == 0 {
			t.Fatal("the watch still waits")
		}
		must(t, <-watched)

		// The consumer's handler makes the debt, so its commit is refused.
		m.setQuota(client.QuotaChange{UnitsPerSecond: new(uint64(10))})
		var indebted sync.Once
		var handled atomic.Int64
		readers.Go(func() {
			_ = cl.Consume(ctx, client.KeyPrefix([]byte("in/")), client.ConsumeOptions{Cursor: []byte("bot")}, func(tx *client.Tx, _ []client.Change) error {
				indebted.Do(func() { _, _ = cl.Put(ctx, []byte("large"), make([]byte, 1000<<10), client.PutOptions{}) })
				handled.Add(1)
				tx.Put([]byte("done"), nil)
				return nil
			})
		})
		time.Sleep(5 * time.Second)
		_, err = cl.Put(ctx, key, nil, client.PutOptions{})
		must(t, err)
		time.Sleep(15 * time.Second)
		if _, err := m.through[2].Get(ctx, []byte("done")); handled.Load() == 0 || !errors.Is(err, client.ErrNotFound) {
			t.Fatalf("before the raise, the handler has run %d times, and reading its write returns %v", handled.Load(), err)
		}
		m.setQuota(client.QuotaChange{UnitsPerSecond: new(uint64(10_000))})
		time.Sleep(10 * time.Second)
		if _, err := cl.Get(ctx, []byte("done")); err != nil {
			t.Errorf("the consumer still waits: %v", err)
		}
	})
}

//go:build !race

package bubble_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// 256 callers change one key, or two of ten keys in five ranges. No call fails, and the slowest caller takes at most
// five times as long per call as the median one.
func TestContendedKeysAreSharedFairly(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := options(t)
		o.UntrackedDisks = true
		w, ctx := newWorld(t, 3, o), t.Context()
		acme, err := w.Tenant(ctx, "acme")
		must(t, err)
		for _, at := range []byte("cegi") {
			_, err = w.Split(ctx, "acme", []byte{at})
			must(t, err)
		}
		w.sleep(10 * time.Second)
		for _, c := range []struct {
			by   string
			keys int
		}{{"read", 1}, {"lock", 1}, {"add", 10}, {"read", 10}, {"lock", 10}} {
			calls, each, longest := 0, []time.Duration(nil), time.Duration(0)
			var all sync.WaitGroup
			var mu sync.Mutex
			began := time.Now()
			for range 256 {
				all.Go(func() {
					n, worst := 0, time.Duration(0)
					for ; time.Since(began) < time.Second; n++ {
						from := time.Now()
						if err := increment(ctx, acme, c.by, rand.Perm(c.keys)[:min(2, c.keys)]); err != nil {
							t.Errorf("%+v: %v", c, err)
						}
						worst = max(worst, time.Since(from))
					}
					mu.Lock()
					defer mu.Unlock()
					calls, each, longest = calls+n, append(each, time.Since(began)/time.Duration(n)), max(longest, worst)
				})
			}
			all.Wait()
			slices.Sort(each)
			median, slowest := each[len(each)/2], each[len(each)-1]
			t.Logf("%+v: %.0f calls/s; per call: median caller %s, slowest caller %s; longest call %s",
				c, float64(calls)/time.Since(began).Seconds(), median, slowest, longest)
			if slowest > 5*median || longest > 10*median {
				t.Errorf("%+v is unfair", c)
			}
		}
		w.finish(1)
	})
}

// increment adds 1 to some keys in one transaction: without reading them, after reading them, or under their locks.
func increment(ctx context.Context, cl *client.Client, by string, numbers []int) error {
	var o client.TxnOptions
	var keys [][]byte
	for _, n := range numbers {
		keys = append(keys, []byte{'a' + byte(n)})
	}
	if by == "lock" {
		o.Lock = keys
	}
	_, err := cl.TxnWith(ctx, o, func(tx *client.Tx) error {
		for _, key := range keys {
			if by == "add" {
				tx.Add(key, 1)
				continue
			}
			item, err := tx.Get(ctx, key)
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			n, _ := strconv.Atoi(string(item.Value)) // 0 for a new key
			tx.Put(key, strconv.AppendInt(nil, int64(n+1), 10))
		}
		return nil
	})
	return err
}

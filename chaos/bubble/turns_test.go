//go:build !race

package bubble_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

// batchJob is a transaction that adds 1 to each of some accounts, in three ranges.
type batchJob struct {
	name     string
	accounts int
	scans    bool
	locks    bool          // it names all keys in TxnOptions.Lock
	others   int           // further jobs at the same time
	think    time.Duration // for each account; at most 3 ms in the first two runs
	inTurn   func()        // is called in the middle of the third run
	runsMax  int
	waitMax  time.Duration // of a small transaction
}

func (j batchJob) key(i int) []byte { return fmt.Appendf(nil, "%s/%04d", j.name, i) }

// Jobs commit within four runs beside 50 transfers a second, at a round trip of 2 ms. No transfer fails or is lost.
func TestBatchJobsGetTheirTurn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, ctx := options(t), t.Context()
		c, err := bubble.New(ctx, 3, o)
		must(t, err)
		defer func() { must(t, c.Close()) }()
		acme, err := c.Tenant(ctx, "acme")
		must(t, err)
		for n := 1; n <= c.Len(); n++ {
			c.Net.Delay(c.ClientAddr(), c.Addr(n), time.Millisecond)
			c.Net.Delay(c.Addr(n), c.ClientAddr(), time.Millisecond)
		}
		split := func(key []byte) {
			if _, err := c.Split(ctx, "acme", key); err != nil {
				t.Error(err)
			}
		}
		crash := func() {
			if n, err := c.LastRangeLeader(ctx); err != nil {
				t.Error(err)
			} else {
				c.PowerLoss(n)
			}
		}
		const ms = time.Millisecond
		jobs := []batchJob{
			{name: "gets", accounts: 100, runsMax: 4, waitMax: time.Second},
			{name: "more-gets", accounts: 1000, runsMax: 4, waitMax: time.Second},
			{name: "scan", accounts: 100, scans: true, think: 2 * ms, runsMax: 4, waitMax: time.Second},
			{name: "longer-scan", accounts: 1000, scans: true, think: ms, runsMax: 4, waitMax: 3 * time.Second},
			{name: "locks", accounts: 100, locks: true, think: 2 * ms, runsMax: 1, waitMax: time.Second},
			{name: "slow", accounts: 100, think: 70 * ms, runsMax: 4, waitMax: 9 * time.Second},
			{name: "rivals", accounts: 100, others: 4, think: 10 * ms, runsMax: 4, waitMax: 10 * time.Second},
			{name: "stall", accounts: 100, inTurn: func() { time.Sleep(7 * time.Second) }, runsMax: 4, waitMax: 6 * time.Second},
			{name: "split", accounts: 100, inTurn: func() { split([]byte("split/0050")) }, runsMax: 4, waitMax: 3 * time.Second},
			{name: "z-crash", accounts: 100, inTurn: crash, runsMax: 4, waitMax: 10 * time.Second},
		}
		for _, j := range jobs {
			split(j.key(j.accounts / 3))
			split(j.key(j.accounts * 2 / 3))
		}
		time.Sleep(20 * time.Second) // each leader that moves to balance the new ranges could cost a run
		for _, j := range jobs {
			j.runAmongTransfers(t, acme)
		}
	})
}

func (j batchJob) runAmongTransfers(t *testing.T, cl *client.Client) {
	var setup client.Transaction
	for i := range j.accounts {
		setup.Numbers = append(setup.Numbers, client.NumberChange{Key: j.key(i), N: 1})
	}
	_, err := cl.Commit(t.Context(), setup)
	must(t, err)
	var all sync.WaitGroup
	var mu sync.Mutex
	runs, transfers, longest := make(chan int, j.others+1), 0, time.Duration(0)
	for range cap(runs) {
		all.Go(func() {
			time.Sleep(200 * time.Millisecond)
			runs <- j.run(t, cl)
		})
	}
	for ; len(runs) < cap(runs); time.Sleep(20 * time.Millisecond) {
		transfers++
		all.Go(func() {
			began, pair, blind := time.Now(), rand.Perm(j.accounts), rand.N(2) == 0
			_, err := cl.Txn(t.Context(), func(tx *client.Tx) (err error) {
				if !blind {
					_, err = tx.BatchGet(t.Context(), [][]byte{j.key(pair[0]), j.key(pair[1])})
				}
				tx.Add(j.key(pair[0]), 2) // the sum grows, so that a lost transfer shows
				tx.Add(j.key(pair[1]), -1)
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			if longest = max(longest, time.Since(began)); err != nil {
				t.Errorf("%s: a transfer failed: %v", j.name, err)
			}
		})
	}
	all.Wait()
	sum, most := 0, 0
	for item, err := range cl.Scan(t.Context(), client.ScanOptions{Start: j.key(0), End: j.key(j.accounts)}) {
		n, notNumber := strconv.Atoi(string(item.Value))
		must(t, errors.Join(err, notNumber))
		sum += n
	}
	for range cap(runs) {
		most = max(most, <-runs)
	}
	t.Logf("%s: %d accounts in %d runs; the longest of %d transfers took %s", j.name, j.accounts, most, transfers, longest)
	if want := (2+j.others)*j.accounts + transfers; sum != want || most > j.runsMax || longest > j.waitMax {
		t.Errorf("%s: the sum is %d; want %d, and at most %d runs and %s", j.name, sum, want, j.runsMax, j.waitMax)
	}
}

func (j batchJob) run(t *testing.T, cl *client.Client) (runs int) {
	var o client.TxnOptions
	for i := 0; j.locks && i < j.accounts; i++ {
		o.Lock = append(o.Lock, j.key(i))
	}
	_, err := cl.TxnWith(t.Context(), o, func(tx *client.Tx) (failed error) {
		if runs++; runs > 2*j.runsMax {
			return errors.New("starved")
		}
		think := j.think
		if runs < 3 {
			think = min(think, 3*time.Millisecond)
		}
		add := func(item client.Item, err error) bool {
			n, notNumber := strconv.Atoi(string(item.Value))
			tx.Put(item.Key, []byte(strconv.Itoa(n+1)))
			if time.Sleep(think); runs == 3 && j.inTurn != nil && len(tx.Mutations) == j.accounts/2 {
				j.inTurn()
			}
			failed = cmp.Or(err, notNumber)
			return failed == nil
		}
		if j.scans {
			tx.Scan(t.Context(), j.key(0), j.key(j.accounts))(add)
		}
		for i := 0; !j.scans && i < j.accounts && failed == nil; i++ {
			add(tx.Get(t.Context(), j.key(i)))
		}
		return failed
	})
	if err != nil {
		t.Errorf("%s: %v", j.name, err)
	}
	return runs
}

package bubble_test

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const year = 365 * 24 * time.Hour

// clocks checks that the cluster's time is right, by keys that expire.
type clocks struct {
	*world
	store *client.Client
}

func (w *world) clocks() *clocks {
	w.t.Helper()
	store, err := w.Tenant(w.t.Context(), "clocks")
	must(w.t, err)
	c := &clocks{w, store}
	c.put("long", 15*time.Minute)
	return c
}

func (c *clocks) put(key string, ttl time.Duration) {
	c.t.Helper()
	_, err := c.store.Put(c.t.Context(), []byte(key), []byte("v"), client.PutOptions{TTL: ttl})
	must(c.t, err)
}

// wrong sets the clock of node n wrong and runs fault. Writes must go on, and keys must expire at the right time.
func (c *clocks) wrong(what string, n int, ahead time.Duration, fault func()) {
	c.t.Helper()
	c.SetClock(n, ahead)
	gap := c.during(what, 50, func() {
		c.sleep(time.Second)
		fault()
		c.put("first", 0) // its answer may come an election after its timestamp
		c.put("short", 3*time.Second)
		c.sleep(2 * time.Second)
		if _, err := c.store.Get(c.t.Context(), []byte("short")); err != nil {
			c.t.Errorf("%s: a key that lives for 3 s is gone after 2: %v", what, err)
		}
		c.sleep(5 * time.Second) // the time of a new oracle may stand still for 3 s
		if _, err := c.store.Get(c.t.Context(), []byte("short")); !errors.Is(err, client.ErrNotFound) {
			c.t.Errorf("%s: a key that lives for 3 s is there after 7: %v", what, err)
		}
	})
	for n := 1; n <= c.Len(); n++ {
		if !c.Running(n) {
			continue
		}
		cert, err := c.Certificate(c.t.Context(), n)
		must(c.t, err)
		if now := time.Now(); now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
			c.t.Errorf("%s: the certificate of node %d is valid from %v to %v", what, n, cert.NotBefore, cert.NotAfter)
		}
	}
	if gap > 5*time.Second {
		c.t.Errorf("%s: no write was acknowledged for %v", what, gap)
	}
	if _, err := c.store.Get(c.t.Context(), []byte("long")); err != nil {
		c.t.Errorf("%s: a key that lives for 15 minutes is gone: %v", what, err)
	}
}

// The clock of one node jumps by minutes or years: on the node that hands out timestamps, then on its successor.
func TestWrongClocks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t)).clocks()
		for _, ahead := range [][2]time.Duration{{20 * time.Minute, 30 * year}, {30 * year, -20 * time.Minute}} {
			_, oracle := w.apart()
			w.wrong("the oracle's clock is off by "+ahead[0].String(), oracle, ahead[0], func() {})
			w.SetClock(oracle, 0)
			next := oracle%3 + 1
			w.wrong("the clock of another node is off by "+ahead[1].String(), next, ahead[1], func() {
				w.lead(next)
				w.PowerLoss(oracle)
			})
			w.mend()
		}
		w.finish(300)
	})
}

// lead transfers the lead of the system range to node n, which then hands out timestamps.
func (w *world) lead(n int) {
	w.t.Helper()
	admin, err := w.Admin(w.t.Context())
	must(w.t, err)
	for range 100 {
		err = admin.TransferLeader(w.t.Context(), 1, uint64(n))
		ranges, rerr := w.Ranges(w.t.Context())
		if must(w.t, rerr); ranges[0].LeaderStore == uint64(n) {
			return
		}
		w.sleep(100 * time.Millisecond)
	}
	w.t.Fatalf("node %d does not lead the system range: %v", n, err)
}

// All nodes lose power. Then one comes back with a clock that is wrong by years: the first node to start, or the
// last.
func TestWrongClockAfterAPowerCut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t)).clocks()
		for n, ahead := range map[int]time.Duration{1: 30 * year, 3: -20 * year} {
			w.sleep(2 * time.Second)
			w.PowerLoss(1, 2, 3)
			w.SetClock(n, ahead)
			for other := 1; other <= 3; other++ {
				must(t, w.Start(other))
			}
			must(t, w.WaitHealthy(t.Context(), 3))
			w.wrong("after a power cut a clock is off by "+ahead.String(), n, ahead, func() {})
			w.rightClocks()
		}
		w.finish(150)
	})
}

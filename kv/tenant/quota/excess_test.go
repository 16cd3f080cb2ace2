package quota_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// burst makes n puts at once, and returns how many were admitted.
func (c *cluster) burst(node, n int) (admitted int) {
	for range n {
		if c.put(node, 1) == nil {
			admitted++
		}
	}
	return admitted
}

func TestTenantWithinItsQuotaInEachSecondIsNeverRefused(t *testing.T) {
	const rate = 120
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			c := startNodes(t, 1+random.IntN(24), &vipkvpb.Quota{UnitsPerSecond: rate})
			if seed%2 == 1 { // an excess is forgotten once it is paid
				c.offer(5, 1000)
				c.burst(len(c.nodes)-1, 1000)
				time.Sleep(5 * time.Second)
			}
			parts := []int{1, 2, 3, rate}[seed/2%4] // each second has the whole quota, in so many bursts
			for i, node := 0, 0; i < 60*parts; i++ {
				if random.IntN(parts) == 0 {
					node = random.IntN(len(c.nodes))
				}
				if i == 30*parts {
					c.term.Add(1)
				}
				if admitted := c.burst(node, rate/parts); admitted < rate/parts {
					t.Fatalf("seed %d: in second %d, one of %d nodes has admitted %d of %d calls", seed, i/parts, len(c.nodes), admitted, rate/parts)
				}
				time.Sleep(time.Second/time.Duration(parts) + time.Nanosecond)
			}
		})
	}
}

func TestTenantGainsNothingByChangingNodes(t *testing.T) {
	const rate, seconds = 100, 300
	for name, s := range map[string]struct {
		nodes, atOnce int
		pause         time.Duration
	}{
		"a full burst on each of 3 nodes":  {3, 3, time.Second},
		"a full burst on each of 24 nodes": {24, 24, 7 * time.Second},
		"one node after the other":         {24, 1, 400 * time.Millisecond},
		"a little too fast":                {3, 1, 800 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, admitted, next := startNodes(t, s.nodes, &vipkvpb.Quota{UnitsPerSecond: rate}), 0, 0
			for began := time.Now(); time.Since(began) < seconds*time.Second; time.Sleep(s.pause) {
				for range s.atOnce {
					admitted, next = admitted+c.burst(next%s.nodes, rate), next+1
				}
			}
			got := float64(admitted) / seconds
			if t.Logf("%s: %.1f units a second", name, got); got > 1.1*rate || got < rate/2 {
				t.Errorf("%s: %.1f units a second, with a quota of %d", name, got, rate)
			}
		})
	}
}

func TestFloodOnAllNodesIsHeldWhateverTheDriverDoes(t *testing.T) {
	const rate = 100
	for name, change := range map[string]func(*cluster){
		"works":   func(*cluster) {},
		"is gone": func(c *cluster) { c.term.Store(0) },
		"is slow": func(c *cluster) { c.answerMs.Store(1900) },
	} {
		for _, s := range []struct{ nodes, each int }{{3, rate}, {24, rate}, {24, rate / 8}} {
			synctest.Test(t, func(t *testing.T) {
				c := startNodes(t, s.nodes, &vipkvpb.Quota{UnitsPerSecond: rate})
				c.offer(3, slices.Repeat([]int{2}, s.nodes)...)
				change(c)
				flood := slices.Repeat([]int{s.each}, s.nodes)
				c.offer(10, flood...)
				for range 4 {
					if got := c.offer(10, flood...); got > 1.1*rate || got < 0.45*rate {
						t.Errorf("while the driver %s, %d nodes admit %.1f units a second, with a quota of %d", name, s.nodes, got, rate)
						break
					}
				}
			})
		}
	}
}

func TestBurstsPassDuringAnElectionAndAfterAnOutageOfTheDriver(t *testing.T) {
	const rate = 120
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 24, &vipkvpb.Quota{UnitsPerSecond: rate})
		for second := range 40 {
			if c.term.Store(uint64(1 + second/10)); second == 10 || second == 11 || second/10 == 2 {
				c.term.Store(0)
			}
			if admitted := c.burst(0, rate); admitted < rate && (second < 22 || second > 32) {
				t.Errorf("in second %d, %d of %d calls were admitted", second, admitted, rate)
			}
			time.Sleep(time.Second + time.Nanosecond)
		}
	})
}

package quota_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// lead runs commands at the given rates on the nodes, and returns the least and the last reserved rate that each has honoured.
// It lets a node see 100 ms of a new load first. If gateway is not negative, all calls arrive there, and otherwise at their leaders.
func (c *cluster) lead(d time.Duration, gateway int, perSecond ...int) (least, last [3]float64) {
	const step = 100 * time.Millisecond
	least = [3]float64{math.Inf(1), math.Inf(1), math.Inf(1)}
	for range d / step {
		for node, rate := range perSecond {
			if c.nodes[node].CountCommand(1, float64(rate/10)); gateway < 0 {
				c.burst(node, rate/10)
			} else {
				c.burst(gateway, rate/10)
			}
		}
		time.Sleep(step)
		for node, l := range c.nodes {
			last[node] = l.Reserved(1)
			least[node] = min(least[node], last[node])
		}
	}
	return least, last
}

func startReserved(t *testing.T, rate uint64) *cluster {
	c := start(t, &vipkvpb.Quota{ReservedUnitsPerSecond: rate})
	c.lead(time.Second, -1) // the nodes read the record
	return c
}

func TestReservationCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startReserved(t, 300)
		for _, s := range []struct {
			name    string
			gateway int
			rates   []int
			want    [3]float64
		}{
			{"within it", -1, []int{90, 90, 90}, [3]float64{300, 300, 300}},
			{"above it", -1, []int{600, 200, 100}, [3]float64{200, 67, 33}},
			{"through one gateway", 2, []int{600, 300, 0}, [3]float64{200, 100, 300}},
			{"within it again", -1, []int{200, 50, 20}, [3]float64{300, 300, 300}},
		} {
			_, got := c.lead(4*time.Second, s.gateway, s.rates...)
			for node, want := range s.want {
				near(t, s.name, got[node], want)
			}
		}
		c.lead(4*time.Second, -1, 300, 300, 300)
		c.term.Store(0)
		if _, got := c.lead(2*time.Second, -1, 300, 300, 300); got != [3]float64{300, 300, 300} {
			t.Errorf("without a driver, the nodes honour %v", got)
		}
	})
}

func TestReservationFollowsLoadThatMoves(t *testing.T) {
	for name, s := range map[string]struct{ busy, rest int }{
		"within the reservation":         {290, 0},
		"within it, beside a small load": {250, 20},
		"above it":                       {900, 0},
		"above it, beside a small load":  {900, 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := startReserved(t, 300)
			for i := range 15 { // the moves meet each phase of the rounds
				rates := []int{s.rest, s.rest, s.rest}
				rates[i%3] = s.busy
				if least, _ := c.lead(4100*time.Millisecond, -1, rates...); least[i%3] < 0.9*300 {
					t.Errorf("%s: after move %d, the new leader has honoured only %.0f of 300", name, i, least[i%3])
				}
			}
		})
	}
}

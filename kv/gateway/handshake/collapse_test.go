package handshake

import (
	"testing"
	"testing/synctest"
	"time"
)

// A source gives up some of its old connections, and opens a wave of new ones after a pause.
func TestOnlyACollapsedPoolOnABusyNodeIsRefused(t *testing.T) {
	for _, row := range []struct {
		lost, kept int
		pause      time.Duration
		calm       bool
		polls      bool
		refused    int
	}{
		{lost: collapseMin, kept: collapseMin - 1, refused: wave - limitMax},
		{lost: collapseMin, kept: collapseMin},
		{lost: collapseMin - 1},
		{lost: collapseMin, pause: wastedLife + time.Millisecond},
		{lost: collapseMin, calm: true},
		{lost: collapseMin, polls: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("%+v", row)
			w := &wastedPorts{pacer: newPacer(fixedLoad{short: !row.calm}), ports: [2]*port{newPort()}}
			defer w.pacer.Listen(w.ports[0]).Close()
			var old []*conn
			for range w.dial(0, "a", row.lost+row.kept) {
				old = append(old, w.pacer.grant())
				old[len(old)-1].Keep()
			}
			time.Sleep(wastedLife)
			giveUp := CallGivenUp
			if row.polls {
				giveUp = PollGivenUp
			}
			for _, c := range old[:row.lost] {
				giveUp(c)
				giveUp(c) // a pipelined call
				c.Close()
			}
			time.Sleep(row.pause)
			expectRefused(t, w.dial(0, "a", wave), row.refused)
			for _, c := range old {
				c.Close()
				c.Keep()
			}
			time.Sleep(wastedLife)
			if synctest.Wait(); len(w.pacer.mu.pools) > 0 {
				t.Errorf("the pacer remembers %v", w.pacer.mu.pools)
			}
		})
	}
}

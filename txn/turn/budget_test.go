package turn

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// The owner ignores refusals, and asks for a turn in each of 100 runs.
func TestSlowTransactionBlocksWritesForABoundedTime(t *testing.T) {
	for _, c := range []struct {
		runSeconds int
		renews     bool
		want       time.Duration
	}{{65, true, holdMax}, {7, true, holdMax}, {1, false, holdMax}, {6, false, lapsesMax * Lease}, {200, false, lapsesMax * Lease}} {
		withTable(t, func(t *testing.T, table *Table, _ func(Request)) {
			var blocked time.Duration
			for run := range 100 {
				r := request("1", "a"+string(rune('b'+run%2)), "")
				for second := range c.runSeconds {
					if second == 0 || c.renews {
						_, _ = table.Hold(r)
						_, _ = table.Hold(request("1", "z", "")) // its part in another range
					}
					if table.Blocks(request("", "", "a"), 0) {
						blocked += time.Second
					}
					time.Sleep(time.Second)
				}
				table.Release(r)
				time.Sleep(pause)
				table.Sweep()
			}
			_, err := table.Queue(t.Context(), request("1", "x", ""))
			if s := table.Stats(); blocked != c.want || !rpcerr.IsTurnsExhausted(err) || s.Exhausted != 1 || s.Blocked != uint64(c.want.Seconds()) {
				t.Errorf("%+v: writes were blocked for %v; %+v, %v", c, blocked, s, err)
			}
		})
	}
}

func TestPausesThatDelayNobodyCostOnlyTheirTime(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, _ func(Request)) {
		for range holdMax / Lease {
			if held, err := table.Hold(request("1", "a", "")); !held {
				t.Fatal(err)
			}
			time.Sleep(2 * Lease)
		}
	})
}

func TestManyOwnersDoNotEvictAnExhaustedBudget(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, _ func(Request)) {
		slow := request("slow", "a", "")
		for held := true; held; time.Sleep(time.Second) {
			held, _ = table.Hold(slow)
		}
		for i := range 2 * budgetsMax {
			_, _ = table.Hold(request(fmt.Sprint(i), "b", ""))
			time.Sleep(Lease / 50)
		}
		if _, err := table.Hold(slow); !rpcerr.IsTurnsExhausted(err) || len(table.byTenant[7].budgets) != budgetsMax {
			t.Errorf("%v, with %d budgets", err, len(table.byTenant[7].budgets))
		}
	})
}

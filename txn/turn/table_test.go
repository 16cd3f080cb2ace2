package turn

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// request names each key by one letter.
func request(owner, reads, writes string) Request {
	r := Request{Tenant: 7, Owner: owner}
	for i, k := range []byte(writes + reads) {
		r.Spans = append(r.Spans, mvcc.Span{Start: []byte{k}, End: []byte{k, 0}, Write: i < len(writes)})
	}
	return r
}

// withTable runs f in virtual time, and checks that nothing stays in the table. take waits until a claim holds.
func withTable(t *testing.T, f func(t *testing.T, table *Table, take func(Request))) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		table := NewTable(wait.Real{}, func() time.Duration { return time.Since(began) })
		f(t, table, func(r Request) {
			for granted := false; !granted; {
				granted, _ = table.Queue(t.Context(), r)
			}
			if held, err := table.Hold(r); !held {
				t.Errorf("a granted claim does not hold: %v", err)
			}
		})
		time.Sleep(Lease + pause)
		if table.Sweep(); !table.Empty() {
			t.Error("claims have outlasted their leases")
		}
		time.Sleep(rememberFactor * holdMax)
		if table.Sweep(); !table.Empty() || len(table.byTenant) > 0 {
			t.Errorf("%d bytes of %d tenants are left", table.bytes.Load(), len(table.byTenant))
		}
	})
}

func TestTurnBlocksOnlyWritesToItsReads(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, take func(Request)) {
		take(request("5", "ac", "cd"))
		take(request("6", "a", "d")) // shares a read and a blind write
		if granted, _ := table.Queue(t.Context(), request("7", "e", "")); !granted || table.clock() != 0 {
			t.Fatal("claims without a conflict have waited")
		}
		for i, c := range []struct {
			write Request
			want  bool
		}{{request("", "", "a"), true}, {request("", "ac", "bde"), false}, {request("5", "", "ac"), false}, {request("4", "", "c"), false},
			{request("6", "", "c"), true}, {Request{Tenant: 8, Spans: request("", "", "a").Spans}, false}} {
			if table.Blocks(c.write, 0) != c.want {
				t.Errorf("write %d: want blocked = %t", i, c.want)
			}
		}
	})
}

func TestTurnGoesToTheOldestOwner(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, take func(Request)) {
		order := make(chan string, 4)
		for _, owner := range []string{"9", "3", "1", "2"} {
			go func() {
				r := request(owner, "a", "a")
				take(r)
				if order <- fmt.Sprint(owner, " at ", table.clock()); owner != "1" { // this one dies
					time.Sleep(time.Second)
					table.Release(r)
				}
			}()
			synctest.Wait()
		}
		if got := strings.Join([]string{<-order, <-order, <-order, <-order}, ", "); got != "9 at 0s, 1 at 1s, 2 at 6s, 3 at 7s" {
			t.Error(got)
		}
	})
}

func TestWritesGetThroughBetweenTurns(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, take func(Request)) {
		first, second, write := request("1", "a", "a"), request("2", "a", ""), request("", "", "a")
		take(first)
		go table.Await(t.Context(), write, func() { time.Sleep(time.Millisecond) })
		synctest.Wait()
		table.Release(first)
		if take(second); table.clock() != time.Millisecond {
			t.Errorf("the turn after a parked write began at %s", table.clock())
		}
		began := time.Now()
		for ; table.Blocks(write, 0); time.Sleep(time.Second) {
			_, _ = table.Hold(second)
		}
		if take(request("3", "a", "")); time.Since(began) != holdMax+pause {
			t.Errorf("the successor of an endless turn began after %s", time.Since(began))
		}
	})
}

func TestTurnsOfOneTenantLeaveRoom(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, _ func(Request)) {
		fill := func(tenant proto.TenantID, end []byte) int {
			for n := 0; ; n++ {
				if _, err := table.Hold(Request{Tenant: tenant, Owner: fmt.Sprint(n), Spans: []mvcc.Span{{End: end}}}); rpcerr.IsLocked(err) {
					return n
				}
			}
		}
		if got := []int{fill(1, make([]byte, 1<<20)), fill(2, make([]byte, 1<<20)), fill(3, []byte{1})}; !slices.Equal(got, []int{31, 16, claimsMax}) {
			t.Error(got)
		}
	})
}

func TestOverlapAgainstSets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func() (list spans, set uint64) {
			for range rapid.IntRange(0, 6).Draw(t, "spans") {
				start, n := rapid.ByteMax(40).Draw(t, "start"), rapid.ByteRange(1, 8).Draw(t, "length")
				list, set = append(list, mvcc.Span{Start: []byte{start}, End: []byte{start + n}}), set|(1<<n-1)<<start
			}
			slices.SortFunc(list, mvcc.Span.Compare)
			return merge(list), set
		}
		a, inA := draw()
		if b, inB := draw(); a.overlap(b) != (inA&inB != 0) {
			t.Fatal(a, b)
		}
	})
}

func TestTurnThatGrowsEndsInTime(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, take func(Request)) {
		r := request("1", "a", "")
		for take(r); table.Blocks(request("", "", "a"), 0); time.Sleep(time.Second) {
			if table.clock() == holdMax/2 {
				r = request("1", "ab", "")
			}
			_, _ = table.Hold(r)
		}
		if table.clock() != holdMax {
			t.Errorf("the key was locked for %s", table.clock())
		}
	})
}

func TestWokenWriteFindsTheClaimEnded(t *testing.T) {
	withTable(t, func(t *testing.T, table *Table, take func(Request)) {
		take(request("5", "a", ""))
		time.AfterFunc(time.Millisecond, func() {
			table.change(7, func(cs *claims, now time.Duration) { // a Release that is slow to publish the holds
				cs.all[0].endLocked(now)
				for range 1000 {
					runtime.Gosched()
				}
			})
		})
		write, blocked := request("", "", "a"), true
		if table.Await(t.Context(), write, func() { blocked = table.Blocks(write, 0) }); blocked {
			t.Error("the write is still blocked")
		}
	})
}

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

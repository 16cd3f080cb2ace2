//go:build linux

package salesday_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/placement/schedule"
)

// operatorSlack is how far from a new term the driver may have logged the operator that explains it.
const operatorSlack = 3 * time.Second

// leadership is a range's leader and its term.
type leadership struct{ store, term uint64 }

// kill is the loss of a store, at a time of the shop's clock.
type kill struct {
	store uint64
	at    int64
}

// newTerms sorts the new terms of ranges by their cause.
type newTerms struct {
	transfers, afterKill int
	elections            []string // those with no other cause
}

// explainTerms compares each range's term from sample to sample. operators has the times at which the driver has logged an
// operator that may transfer a range's leadership. A range that a split creates counts from its first leader on.
func explainTerms(samples []sample, operators map[uint64][]int64, k kill) (n newTerms) {
	type seen struct {
		leadership
		at int64
	}
	last := map[uint64]seen{}
	for _, s := range samples {
		for id, now := range s.leaders {
			before, known := last[id]
			if now.term < before.term { // a new driver has an older report
				continue
			}
			last[id] = seen{now, s.at}
			switch {
			case !known || now.term == before.term:
			case before.store == k.store && s.at >= k.at:
				n.afterKill++
			case slices.ContainsFunc(operators[id], func(at int64) bool {
				return at >= before.at-int64(operatorSlack) && at <= s.at+int64(operatorSlack)
			}):
				n.transfers++
			default:
				n.elections = append(n.elections, fmt.Sprintf("range %d went from term %d on store %d to term %d on store %d at %v",
					id, before.term, before.store, now.term, now.store, time.Duration(s.at).Round(time.Second)))
			}
		}
	}
	return n
}

// operators returns, by range, the times at which a driver has logged an operator other than a split.
func (d *day) operators() map[uint64][]int64 {
	line, times := regexp.MustCompile(`(?m)^time=(\S+) .*msg=operator .*?range=(\d+) kind=(\S+)`), map[uint64][]int64{}
	for n := 1; n <= d.c.Len(); n++ {
		text, err := os.ReadFile(d.c.Log(n))
		must(d.t, err)
		for _, m := range line.FindAllStringSubmatch(string(text), -1) {
			at, err := time.Parse(time.RFC3339, m[1])
			must(d.t, err)
			id, err := strconv.ParseUint(m[2], 10, 64)
			must(d.t, err)
			if schedule.Kind(m[3]) != schedule.SplitRange {
				times[id] = append(times[id], int64(at.Sub(d.load.Began)))
			}
		}
	}
	return times
}

// withdrawals returns how often each running node has stopped treating another as alive. Until it does, its followers keep
// their promise not to campaign. So this also shows the attempts at an election that end in no new term.
func (d *day) withdrawals() map[int]int {
	counts := map[int]int{}
	for _, n := range d.running() {
		count, err := measure.Metric(d.t.Context(), "vipkv_raftstore_support_withdrawals_total", d.c.HTTP(n))
		must(d.t, err)
		counts[n] = int(count)
	}
	return counts
}

func TestElectionsAreToldFromTransfersSplitsAndTheKill(t *testing.T) {
	const minute = int64(time.Minute)
	n := explainTerms([]sample{
		{at: 0, leaders: map[uint64]leadership{1: {1, 5}, 2: {1, 5}, 3: {3, 5}}},
		{at: minute, leaders: map[uint64]leadership{1: {2, 6}, 2: {1, 5}, 3: {3, 6}, 4: {1, 6}}},     // a transfer, an election, a split
		{at: 2 * minute, leaders: map[uint64]leadership{1: {1, 7}, 2: {1, 5}, 3: {2, 8}, 4: {1, 6}}}, // an election, the kill
	}, map[uint64][]int64{1: {minute / 2}}, kill{store: 3, at: minute + 1})
	if n.transfers != 1 || n.afterKill != 1 || len(n.elections) != 2 {
		t.Errorf("%+v", n)
	}
}

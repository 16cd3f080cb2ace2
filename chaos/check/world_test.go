package check_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/chaos/workload/workloadtest"
)

// world is the history of clients of a correct store, with the final state of the store.
type world struct {
	ops  []history.Op
	dump check.Dump // the oldest version of each key comes first
}

// live runs workloads on a correct store for a moment of virtual time, and then reads all data. One write in infos has
// an unknown outcome, and as many are refused. 0: none.
func live(t *testing.T, seed uint64, infos int, names ...string) (w world) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		c := workloadtest.New(workloadtest.Faults{}, seed)
		cfg := load.Config{Stores: map[string]workload.Store{}, Seed: seed, Pace: 10 * time.Millisecond}
		for _, name := range names {
			var one workload.Workload = &skew{}
			if name != "skew" {
				var err error
				one, err = workload.New(name, workload.Options{Clients: 4})
				must(err)
			}
			cfg.Workloads = append(cfg.Workloads, one)
			for _, tenant := range workload.Tenants(one) {
				cfg.Stores[tenant] = c.Tenant(tenant)
			}
		}
		l, err := load.Start(t.Context(), cfg)
		must(err)
		if share := 1 / float64(infos); infos > 0 {
			c.SetFaults(workloadtest.Faults{Refused: share, LostAnswer: share / 2, Late: share / 2})
		}
		time.Sleep(200 * time.Millisecond)
		l.Stop()
		c.Settle()
		c.SetFaults(workloadtest.Faults{})
		time.Sleep(time.Millisecond) // so that the final reads do not begin at the moment at which a write ended
		must(l.Final(t.Context()))
		w.ops = l.Ops()
		dump, err := judge.ReadDump(t.Context(), cfg.Stores, w.ops, "")
		must(err)
		w.dump = *dump
		for i := range w.dump.Keys {
			slices.Reverse(w.dump.Keys[i].Versions)
		}
	})
	return w
}

// skew is a workload of transactions that read one key and write the other.
type skew struct{ written int }

func (*skew) Name() string        { return "skew" }
func (*skew) Clients() int        { return 4 }
func (*skew) Setup() []history.Op { return nil }
func (*skew) Final() []history.Op { return nil }
func (*skew) Ended(*history.Op)   {}

func (s *skew) Draw(r *rand.Rand, _ int) history.Op {
	s.written++
	x := r.IntN(2)
	return history.Op{Workload: "skew", Kind: history.Txn, Txn: []history.Mop{
		{Part: history.PartRead, Key: fmt.Sprintf("skew%d", x)},
		{Part: history.PartWrite, Key: fmt.Sprintf("skew%d", 1-x), Value: fmt.Sprintf("skew%d", s.written)}}}
}

func number(s string) int {
	n, _ := strconv.Atoi(s)
	return n
}

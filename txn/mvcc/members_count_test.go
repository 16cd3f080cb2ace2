package mvcc_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The stored count of a list is exact after each command, also with aborts, late commands and garbage collection (I15).
func TestJoinedCountIsExact(t *testing.T) {
	counts := 0
	rapid.Check(t, func(t *rapid.T) {
		c, loaded := newCluster(), 0
		c.lifecycle = true
		load := func(n int) {
			r := &internalpb.LoadIndexRequest{}
			for i := range n + 1 { // the first one may be there already
				r.Keys = append(r.Keys, keys.Joined.Entry("ann", fmt.Append(nil, loaded+i)))
			}
			_, err := ask[*internalpb.Empty](c, r)
			check(t, err)
			loaded += n
		}
		drop := func(entries []*internalpb.IndexEntry) {
			for _, entry := range entries {
				_, err := ask[*internalpb.Empty](c, &internalpb.DropIndexRequest{User: "ann", Entry: entry})
				check(t, err)
			}
		}
		load(32)
		drop(c.listed(t, "ann", false, 0))
		var open, ended []*membersTxn
		t.Repeat(map[string]func(*rapid.T){
			"prewrite": func(t *rapid.T) {
				r := adding(rapid.SampledFrom(roomNames()).Draw(t, "room"), "ann")
				if rapid.Bool().Draw(t, "removes") {
					r.Set, r.Remove = nil, []string{"ann"}
				}
				x := c.membersTxn(r)
				if err := x.prewrite(); !isLocked(err) {
					check(t, err)
					open = append(open, x)
				}
			},
			"settle": func(t *rapid.T) {
				for _, x := range open {
					x.commit = rapid.SampledFrom([]uint64{x.commit, x.commit, 0}).Draw(t, "commit")
					check(t, x.settle(x.commit))
				}
				open, ended = nil, append(ended, open...)
			},
			"deliver late": func(t *rapid.T) {
				for _, x := range ended {
					i := slices.IndexFunc(x.keys, func(key []byte) bool { return key[1] == byte(keys.Joined) })
					x.prewrites[i].Primary = x.keys[2]                          // so that no mark refuses it
					_, _ = ask[*internalpb.PrewriteResponse](c, x.prewrites[i]) // may be refused
					check(t, x.settleKey(i, x.commit))
				}
			},
			"load": func(*rapid.T) { load(2) },
			"drop or collect": func(t *rapid.T) {
				if len(open) == 0 && rapid.Bool().Draw(t, "collects") {
					c.collectAt(t, c.tick(hourMillis), func() {})
					ended = nil
				} else if len(open) == 0 {
					drop(c.listed(t, "ann", false, 0))
				}
			},
			"": func(t *rapid.T) {
				stored, counted, err := mvcc.JoinedCounts(&mvcc.Env{Reader: c.store.NewView()}, keys.Index(testTenant, keys.Joined.Entry("ann", nil)))
				if check(t, err); stored >= 0 && stored != counted {
					t.Fatalf("the count is %d, and the list has %d", stored, counted)
				} else if stored >= 0 {
					counts++
				}
			},
		})
	})
	if counts == 0 {
		t.Error("no list had a count")
	}
}

// While older nodes may lead a range, it gets no row that they would misread.
func TestRowsOfUsersNeedTheirGate(t *testing.T) {
	for _, kind := range mvcc.RowKinds() {
		want, gated := map[string]int{"joined count": 0, "lease": 0, "cursor": 1}[kind.Name]
		if !gated {
			continue
		}
		c := newCluster()
		c.lifecycle, c.beforeUsers = true, true
		for _, m := range kindExamples(c)[kind.Name].write {
			must(t, c.carryOut(t, m))
		}
		if rows, _ := c.count(t, kind); rows != want {
			t.Errorf("%d rows of the kind %q, want %d", rows, kind.Name, want)
		}
	}
}

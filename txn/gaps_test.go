package txn_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// countingEngine counts the items that iterators yield.
type countingEngine struct {
	txn.Engine
	items *int
}

type countingView struct {
	storage.View
	items *int
}

type countingIter struct {
	storage.Iter
	items *int
}

func (e countingEngine) NewView() storage.View { return countingView{e.Engine.NewView(), e.items} }

func (v countingView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := v.View.NewIter(o)
	return countingIter{it, v.items}, err
}

func (i countingIter) Item() (key, value []byte) {
	*i.items++
	return i.Iter.Item()
}

func job(n int) string { return fmt.Sprintf("job/%05d", n) }

func (n *newestBench) remove(key string) {
	r := request(1)
	r.Message = &vipkvpb.DeleteRequest{Key: []byte(key)}
	n.run(n.exec, r)
}

func (n *newestBench) scan(e *txn.Executor, scan *vipkvpb.ScanRequest) (found []string, at uint64) {
	r := request(1)
	r.Message = scan
	resp := mvcc.AnswerOf[*vipkvpb.ScanResponse](n.run(e, r))
	for _, item := range resp.Items {
		found = append(found, string(item.Key))
	}
	return found, resp.At
}

func TestHeadOfAQueueStaysCheap(t *testing.T) {
	n, items := newNewestBench(t), 0
	cfg := n.config
	cfg.Engine = countingEngine{cfg.Engine, &items}
	n.exec = txn.NewExecutor(cfg)
	n.put(job(0), "x")
	for i := range 3000 {
		n.put(job(i+1), "x")
		items = 0
		if head, _ := n.scan(n.exec, &vipkvpb.ScanRequest{Limit: 1}); !slices.Equal(head, []string{job(i)}) || items > 300 {
			t.Fatalf("behind %d deleted jobs, the scan has read %d items and found %q", i, items, head)
		}
		n.remove(job(i))
	}
}

// Scans at present and earlier timestamps agree with a model, while keys come and go in and around the gaps: between
// scans, behind a scan's view, and under another leader.
func TestScansOverGaps(t *testing.T) {
	const jobs = 2000
	n, random, live := newNewestBench(t), rand.New(rand.NewPCG(1, 2)), map[string]bool{}
	for i := range jobs {
		n.put(job(i), "x")
		n.remove(job(i))
	}
	fill := func(e *txn.Executor) {
		key := job(random.IntN(jobs))
		n.run(e, putRequest(key, "x"))
		live[key] = true
	}
	past := map[uint64][]string{}
	for step := range 1500 {
		switch all := slices.Sorted(maps.Keys(live)); {
		case len(all) > 12:
			key := all[random.IntN(len(all))]
			n.remove(key)
			delete(live, key)
		case step%100 == 0:
			n.elect()
			fill(n.other)
			n.elect()
		case random.IntN(2) == 0:
			fill(n.exec)
		}
		want := slices.Sorted(maps.Keys(live))
		scan := &vipkvpb.ScanRequest{Start: []byte(job(random.IntN(jobs / 2))), End: []byte(job(jobs/2 + random.IntN(jobs)))}
		if earlier := slices.Sorted(maps.Keys(past)); len(earlier) > 0 && random.IntN(4) == 0 {
			scan.At = earlier[max(0, len(earlier)-1-random.IntN(30))]
			want = past[scan.At]
		}
		if random.IntN(3) == 0 {
			n.views.after = func() { fill(n.exec) }
		}
		got, at := n.scan(n.exec, scan)
		past[at] = want
		outside := func(key string) bool { return key < string(scan.Start) || key >= string(scan.End) }
		if want = slices.DeleteFunc(slices.Clone(want), outside); !slices.Equal(got, want) {
			t.Fatalf("step %d: %v found %q, want %q", step, scan, got, want)
		}
	}
}

package mvcc_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// seekCounter counts the seeks of a reader's iterators.
type seekCounter struct {
	storage.Reader
	seeks *int
}

func (r seekCounter) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := r.Reader.NewIter(o)
	return countedIter{it, r.seeks}, err
}

type countedIter struct {
	storage.Iter
	seeks *int
}

func (it countedIter) SeekGE(k []byte) bool       { *it.seeks++; return it.Iter.SeekGE(k) }
func (it countedIter) SeekLT(k []byte) bool       { *it.seeks++; return it.Iter.SeekLT(k) }
func (it countedIter) SeekPrefixGE(k []byte) bool { *it.seeks++; return it.Iter.SeekPrefixGE(k) }

// An append of a new record writes no receipt. It looks for one only if it has a client id, and the stream has a head.
func TestCostOfAnAppend(t *testing.T) {
	for _, want := range []struct {
		name          string
		clientIDs     bool
		before, seeks int
		rows          int // written or deleted
	}{
		{"first, without a client id", false, 0, 1, 2},
		{"first, with a client id", true, 0, 1, 2},
		{"later, without a client id", false, 5, 1, 3},
		{"later, with a client id", true, 5, 2, 3},
	} {
		c, window, seeks := newCluster(), &mvcc.Window{}, 0
		var evaluate func() *mvcc.Result
		for i := range want.before + 1 {
			if i > 0 {
				must(t, c.apply(0, evaluate()))
			}
			r := &vipkvpb.AppendRequest{Stream: []byte("conversation"), RequestId: requestID(uint64(i), c.now.Physical()),
				Records: []*vipkvpb.Record{{Body: make([]byte, 256)}}}
			if want.clientIDs {
				r.Records[0].ClientId = fmt.Sprintf("%036d", i)
			}
			cmd, err := mvcc.Parse(mvcc.Request{Tenant: testTenant, Message: r})
			must(t, err)
			env := mvcc.Env{Reader: seekCounter{c.store.NewView(), &seeks}, Sealer: &c.keys, Tenant: testTenant, Now: c.tick(1),
				Draw: c.draw, RequestWindow: c.requests, Window: window, StreamPast: true, Lifecycle: true}
			evaluate = func() *mvcc.Result {
				seeks = 0
				res, err := mvcc.Evaluate(&env, cmd)
				must(t, err)
				return res
			}
		}
		allocations := testing.AllocsPerRun(100, func() { evaluate() })
		res, rows := evaluate(), 0
		for range res.Batch.Ops {
			rows++
		}
		t.Logf("%s: %d seeks, %d rows, %d bytes, %v allocations", want.name, seeks, rows, res.Batch.SizeBytes(), allocations)
		if seeks != want.seeks || rows != want.rows {
			t.Errorf("%s: %d seeks and %d rows, want %d and %d", want.name, seeks, rows, want.seeks, want.rows)
		}
	}
}

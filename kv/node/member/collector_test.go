package member

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/kv/gateway/systemkv"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// countingReader counts the items at which its iterators stop.
type countingReader struct {
	storage.Reader
	items int
}

type countingIter struct {
	storage.Iter
	r *countingReader
}

func (r *countingReader) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := r.Reader.NewIter(o)
	return &countingIter{it, r}, err
}

func (i *countingIter) count(ok bool) bool {
	if ok {
		i.r.items++
	}
	return ok
}

func (i *countingIter) SeekGE(key []byte) bool { return i.count(i.Iter.SeekGE(key)) }
func (i *countingIter) SeekLT(key []byte) bool { return i.count(i.Iter.SeekLT(key)) }
func (i *countingIter) Next() bool             { return i.count(i.Iter.Next()) }
func (i *countingIter) Prev() bool             { return i.count(i.Iter.Prev()) }

func (i *countingIter) SeekPrefixGE(key []byte) bool { return i.count(i.Iter.SeekPrefixGE(key)) }

// putVersions writes a version of each numbered key.
func putVersions(t *testing.T, e engine.Engine, ts proto.Timestamp, numbers ...int) {
	t.Helper()
	b := &storage.Batch{}
	for _, n := range numbers {
		value := append([]byte{1, 0}, make([]byte, 8+100)...) // a put
		b.Set(keys.Version(keys.Plain(7, fmt.Appendf(nil, "key%06d", n)), ts), value)
	}
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
}

// inTables returns an engine whose tables have a version of 50,000 keys, and the writes of more.
func inTables(t *testing.T, more *storage.Batch) engine.Engine {
	t.Helper()
	o := engine.Options{FS: engine.MemFS()}
	e, err := engine.OpenPebble("/store", o)
	if err != nil {
		t.Fatal(err)
	}
	numbers := make([]int, 50_000)
	for n := range numbers {
		numbers[n] = n
	}
	putVersions(t, e, 100, numbers...)
	if err := e.Commit(more, true); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if e, err = engine.OpenPebble("/store", o); err != nil { // and all is in tables
		t.Fatal(err)
	}
	return e
}

// After a restart, the intents of a range are found without a scan of its versions.
func TestIntentsAreFoundWithoutAScan(t *testing.T) {
	evaluate := func(r storage.Reader, request mvcc.Request) *mvcc.Result {
		cmd, err := mvcc.Parse(request)
		if err != nil {
			t.Fatal(err)
		}
		res, err := mvcc.Evaluate(&mvcc.Env{Reader: r, Sealer: txntest.Sealer{}, Tenant: 7, Now: 300}, cmd)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	empty := txntest.NewEngine(nil).NewView()
	defer empty.Close()
	part := &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("key000007")}, {Key: []byte("key040000")}}}
	prewrite := &internalpb.PrewriteRequest{Start: 200, Primary: []byte("kp"), Part: part}
	e := inTables(t, evaluate(empty, mvcc.Request{Tenant: 7, Message: prewrite}).Batch)
	defer e.Close()
	view := e.NewView()
	defer view.Close()
	r := &countingReader{Reader: view}
	res := evaluate(r, mvcc.Request{Tenant: 7, Message: &vipkvpb.LocksRequest{}})
	if locks := mvcc.AnswerOf[*vipkvpb.LocksResponse](res.Response).Locks; len(locks) != 2 || r.items > 1000 {
		t.Errorf("found %d of 2 intents, and read %d items of 50,002", len(locks), r.items)
	}
}

// In a large range with few writes since the last walk, a walk reads little.
func TestWalkReadsWhatIsNew(t *testing.T) {
	e := inTables(t, &storage.Batch{})
	defer e.Close()
	putVersions(t, e, 300, 7, 20_000, 40_000)
	view := e.NewView()
	defer view.Close()
	r := &countingReader{Reader: view}
	cmd, done, err := mvcc.NewWalk(400).Step(r, &internalpb.RangeState{
		Desc: &internalpb.Descriptor{}, Past: &internalpb.Past{SafePoint: 200, Collected: 200},
	})
	if err != nil || !done || cmd == nil {
		t.Fatalf("%v, %v, %v", cmd, done, err)
	}
	if batch, err := storage.Decode(cmd.Batch); err != nil || len(slices.Collect(batch.Ops)) != 3 {
		t.Errorf("%d versions go, %v", len(slices.Collect(batch.Ops)), err)
	}
	if r.items > 100 {
		t.Errorf("the walk read %d items of 50,003 for 3 that are new", r.items)
	}
}

// The old records of the stream "a" lie in a range without a leader. The collector waited for ten seconds, and then
// skipped the tenant's other streams.
func TestRangeWithoutAQuorumDoesNotStallCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
		f.Run = func(_ proto.StoreID, cmd *mvcc.Command) error {
			f.Answer = &mvcc.Response{Message: &vipkvpb.TruncateResponse{}}
			if !cmd.Continued {
				f.Answer.ResumeKey = []byte{7: 9}
			} else if string(cmd.Message.(*vipkvpb.TruncateRequest).Stream) == "a" {
				return &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{}}
			}
			return nil
		}
		cfg := route.DefaultConfig()
		cfg.Ranges = f
		c := &collector{system: systemkv.KV{Router: route.New(cfg)}, wait: wait.Real{}, log: slog.New(slog.DiscardHandler)}
		var plans []*mvcc.TruncatePlan
		for _, name := range []string{"a", "b"} {
			plan, err := mvcc.NewTruncatePlan(7, &vipkvpb.TruncateRequest{Stream: []byte(name), BeforeSeq: 1})
			if err != nil {
				t.Fatal(err)
			}
			plans = append(plans, plan)
		}
		began := time.Now()
		finished := c.truncate(t.Context(), 2, plans)
		if _, left := plans[1].Next(); finished || left || time.Since(began) > time.Second {
			t.Errorf("after %s: finished %v, the second stream has garbage left: %v", time.Since(began), finished, left)
		}
	})
}

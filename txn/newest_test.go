package txn_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// lateViews is an engine on which something happens between a view and its first use.
type lateViews struct {
	*txntest.Engine
	after func() // nil: nothing
}

func (l *lateViews) NewView() storage.View {
	v := l.Engine.NewView()
	if f := l.after; f != nil {
		l.after = nil
		f()
	}
	return v
}

// newestBench has two executors on the same ranges, for two leaders of different terms.
type newestBench struct {
	*bench
	t      *testing.T
	views  *lateViews
	other  *txn.Executor
	config txn.Config
}

func newNewestBench(t *testing.T, change ...func(*txn.Config)) *newestBench {
	n := &newestBench{t: t, views: &lateViews{}}
	n.bench = newBench(nil, append(change, func(c *txn.Config) {
		n.views.Engine = c.Engine.(*txntest.Engine)
		c.Engine = n.views
		n.other, n.config = txn.NewExecutor(*c), *c
	})...)
	return n
}

func (n *newestBench) run(e *txn.Executor, r *mvcc.Request) *mvcc.Response {
	n.t.Helper()
	resp, err := execute(n.t.Context(), e, r)
	if err != nil {
		n.t.Fatal(err)
	}
	return resp
}

func (n *newestBench) put(key, value string) { n.run(n.exec, putRequest(key, value)) }

func (n *newestBench) get(key string) string {
	n.t.Helper()
	return string(mvcc.AnswerOf[*vipkvpb.GetResponse](n.run(n.exec, getRequest(key, 0))).Value)
}

func (n *newestBench) elect() {
	n.engine.SetLeads(proto.FirstUserRange, false)
	n.engine.SetLeads(proto.FirstUserRange, true)
}

// A Get must not return a cached version after any change of the key.
func TestCachedVersionIsTheNewest(t *testing.T) {
	for name, change := range map[string]func(n *newestBench){
		"put": func(n *newestBench) { n.put("k", "new") },
		"delete": func(n *newestBench) {
			r := request(1)
			r.Message = &vipkvpb.DeleteRequest{Key: []byte("k")}
			n.run(n.exec, r)
			if got := n.get("k"); got != "" {
				t.Errorf("a deleted key has the value %q", got)
			}
			n.put("k", "new")
		},
		"erase": func(n *newestBench) {
			r := request(1)
			r.Message = &internalpb.EraseTenantRequest{From: keys.TenantPrefix(tenant)}
			for i := range 100 { // so many that the range deletes a span
				n.put(fmt.Sprint("more", i), "x")
			}
			n.run(n.exec, r)
			if got := n.get("k"); got != "" {
				t.Errorf("a key of an erased tenant has the value %q", got)
			}
			n.put("k", "new")
		},
		"write while a Get has an older view": func(n *newestBench) {
			n.put("k", "older")
			n.elect() // so the Get needs a view
			n.views.after = func() { n.put("k", "new") }
			n.get("k")
		},
		"another leader": func(n *newestBench) {
			n.elect()
			n.run(n.other, putRequest("k", "new"))
			n.elect()
		},
		"transaction": func(n *newestBench) {
			at, err := n.oracle.Timestamps(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			routing := keys.Routing(keys.Plain(tenant, []byte("k")))
			r := request(1)
			r.Message = &internalpb.PrewriteRequest{Start: uint64(at), Primary: routing,
				UntilMs: at.Physical() + 3000, Part: &vipkvpb.CommitRequest{
					Mutations: []*vipkvpb.Mutation{{Key: []byte("k"), Value: []byte("new")}}}}
			written := mvcc.AnswerOf[*internalpb.PrewriteResponse](n.run(n.exec, r)).Written
			get := getRequest("k", 0)
			get.NoWait = true
			if resp := n.run(n.exec, get); mvcc.AnswerOf[*internalpb.Locked](resp) == nil {
				t.Errorf("a Get of a locked key returned %v", resp.Message)
			}
			r.Message = &internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_COMMIT, Start: uint64(at),
				Version: written, Keys: [][]byte{routing}, Primary: true}
			n.run(n.exec, r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNewestBench(t)
			n.put("k", "old")
			for range 2 {
				if got := n.get("k"); got != "old" {
					t.Fatalf("read %q", got)
				}
			}
			if st := n.exec.NewestStats(); st.Hits != 1 || st.Misses != 1 || st.Bytes == 0 {
				t.Fatalf("two Gets led to %+v", st)
			}
			change(n)
			for range 2 {
				if got := n.get("k"); got != "new" {
					t.Errorf("read %q after the change", got)
				}
			}
		})
	}
}

// After a split, the key may have changed in the other range. A request that does not know that must not get the version
// that the old range has read.
func TestCachedVersionAfterASplit(t *testing.T) {
	n := newNewestBench(t)
	n.put("k", "old")
	n.get("k")
	right := n.engine.Split(proto.FirstUserRange, keys.Plain(tenant, []byte("a")))
	to := func(r *mvcc.Request) *mvcc.Request {
		r.Range, r.Epoch = right, 2
		return r
	}
	n.run(n.other, to(putRequest("k", "new")))
	for _, epoch := range []uint64{1, 2} {
		r := getRequest("k", 0)
		r.Epoch = epoch
		var stale *rpcerr.StaleEpochError
		if resp, err := execute(t.Context(), n.exec, r); !errors.As(err, &stale) {
			t.Errorf("the left-hand range answered %v, %v", resp, err)
		}
	}
	resp := n.run(n.exec, to(getRequest("k", 0)))
	if got := mvcc.AnswerOf[*vipkvpb.GetResponse](resp).Value; string(got) != "new" {
		t.Errorf("the right-hand range has %q", got)
	}
}

func TestNewestIsBounded(t *testing.T) {
	const bytesMax = 64 << 10
	n := newNewestBench(t, func(c *txn.Config) { c.NewestBytes = bytesMax })
	for i := range 1000 {
		key := fmt.Sprint(i)
		n.put(key, "a value of some length")
		n.get(key)
	}
	if st := n.exec.NewestStats(); st.Bytes > bytesMax || st.Bytes < bytesMax/2 {
		t.Errorf("the cache has %d bytes of %d", st.Bytes, bytesMax)
	}
}

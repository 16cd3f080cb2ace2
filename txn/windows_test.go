package txn_test

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// watched is an engine that calls on with the lower bound of each iterator.
type watched struct {
	*txntest.Engine
	on func(lower []byte)
}

type watchedView struct {
	storage.View
	on func(lower []byte)
}

func (w *watched) NewView() storage.View { return &watchedView{w.Engine.NewView(), w.on} }

func (w *watchedView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	w.on(o.Lower)
	return w.View.NewIter(o)
}

// A stream lay in two ranges of one store. A continued Truncate in the first range, evaluated while a record was
// appended in the second, made every later append read all id blocks.
func TestWindowIsNotReadWithEveryAppend(t *testing.T) {
	var fills atomic.Int64
	hold, held := make(chan struct{}), make(chan struct{})
	var block atomic.Bool
	stream := []byte("s")
	blocks, _ := keys.DataSpan(append(keys.StreamTail(tenant, stream), 'w'), nil)
	records := keys.Data(keys.StreamRecord(tenant, stream, 0))
	w := &watched{on: func(lower []byte) {
		if bytes.Equal(lower, blocks) {
			fills.Add(1)
		}
		if bytes.Equal(lower, records) && block.CompareAndSwap(true, false) {
			close(held)
			<-hold
		}
	}}
	b := newBench(nil, func(c *txn.Config) {
		w.Engine = c.Engine.(*txntest.Engine)
		c.Engine, c.WindowBytes = w, 60_000
	})
	n, right, epoch := 0, proto.FirstUserRange, uint64(1)
	appendSome := func(count int) {
		t.Helper()
		a := &vipkvpb.AppendRequest{Stream: stream}
		for range count {
			n++
			a.Records = append(a.Records, &vipkvpb.Record{ClientId: fmt.Sprint(n)})
		}
		req := &mvcc.Request{Tenant: tenant, Range: right, Epoch: epoch,
			Message: a}
		if _, err := execute(t.Context(), b.exec, req); err != nil {
			t.Fatal(err)
		}
	}
	appendSome(900)
	right, epoch = b.engine.Split(proto.FirstUserRange, keys.StreamRecord(tenant, stream, 300)), 2
	appendSome(1)
	block.Store(true)
	more := &mvcc.Request{Tenant: tenant, Range: proto.FirstUserRange, Epoch: 2,
		Continued: true, Message: &vipkvpb.TruncateRequest{Stream: stream, BeforeSeq: 100}}
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := execute(t.Context(), b.exec, more); err != nil {
			t.Error(err)
		}
	})
	<-held
	appendSome(1)
	close(hold)
	wg.Wait()
	fills.Store(0)
	for range 100 {
		appendSome(1)
	}
	if n := fills.Load(); n > 2 {
		t.Errorf("100 appends read the id blocks %d times", n)
	}
}

// A proposal that was refused without effect must not discard the stream's window.
func TestRefusedProposalKeepsTheWindow(t *testing.T) {
	var fills atomic.Int64
	blocks, _ := keys.DataSpan(append(keys.StreamTail(tenant, []byte("s")), 'w'), nil)
	openRecords := keys.Data(keys.StreamRecord(tenant, []byte("s"), 1))
	w := &watched{on: func(lower []byte) {
		if bytes.Equal(lower, blocks) || bytes.Equal(lower, openRecords) {
			fills.Add(1)
		}
	}}
	proposals := 0
	b := newBench(func(proto.RangeID, *internalpb.Command) txntest.Fault {
		if proposals++; proposals%2 == 0 {
			return txntest.Refused
		}
		return txntest.None
	}, func(c *txn.Config) { w.Engine = c.Engine.(*txntest.Engine); c.Engine = w })
	for i := range 100 {
		if _, err := b.call(t.Context(), appendRequest("s", fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
	if n := fills.Load(); n > 4 {
		t.Errorf("100 appends read the id blocks %d times", n)
	}
}

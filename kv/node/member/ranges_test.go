package member

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// hookedEngine runs a function once, before the next view is taken.
type hookedEngine struct {
	engine.Engine
	hook *atomic.Pointer[func()]
}

func (e hookedEngine) NewView() storage.View {
	if f := e.hook.Swap(nil); f != nil {
		(*f)()
	}
	return e.Engine.NewView()
}

// Another split, at a lower key, is applied after split has read the descriptor. The requested key now lies in
// another range, so the caller must be told to retry.
func TestOvertakenSplitReportsSuccess(t *testing.T) {
	var hook atomic.Pointer[func()]
	config := func(cfg *raftstore.Config) {
		cfg.Engine, cfg.SplitPoint = hookedEngine{cfg.Engine, &hook}, mvcc.SplitPoint
	}
	c := raftstoretest.New(t, raftstoretest.Options{Stores: 1, Config: config})
	f, m := raftstoretest.Key("f"), raftstoretest.Key("m")
	c.MustPut(m, []byte("v"))
	store, _ := c.WaitLeader(proto.FirstUserRange)
	other := func() {
		if _, _, err := store.Split(t.Context(), proto.FirstUserRange, f); err != nil {
			t.Error(err)
		}
	}
	hook.Store(&other)
	d, err := (&rangesServer{store: store.Calls}).split(t.Context(), proto.FirstUserRange, m)
	var stale *rpcerr.StaleEpochError
	if !errors.As(err, &stale) {
		t.Errorf("the overtaken split returned %v, %v", d, err)
	}
}

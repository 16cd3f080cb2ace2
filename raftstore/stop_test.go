package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// When a store stops, a write with an unknown outcome releases its latches. A read that has waited for it must not be
// confirmed, because the next leader may commit the write.
func TestStoppingStoreConfirmsNoReadAfterAnUnknownWrite(t *testing.T) {
	for round := range 10 { // the reads race with Stop
		run(t, fmt.Sprint(round), func(t *testing.T) { stopDuringWrites(t, 64) })
	}
}

// stopDuringWrites stops a leader whose followers have some writes.
func stopDuringWrites(t *testing.T, writes int) {
	c := three(t, raftstoretest.Options{Mem: true})
	id := c.LeaderStore(userRange)
	s := c.Node(id).Store()
	c.Wait("a lease", func() bool { _, ok := s.Lease(userRange); return ok })
	c.Net.Filter(func(m *internalpb.RaftMessage) bool { // the acknowledgements are late
		return m.Support != nil || proto.StoreID(m.ToStore) != id
	})
	var missed atomic.Pointer[[]byte]
	var wg sync.WaitGroup
	for i := range writes {
		wg.Go(func() {
			key := raftstoretest.Key(fmt.Sprint(i))
			err := raftstoretest.Put(context.Background(), s, userRange, key, []byte("v"))
			if _, unknown := errors.AsType[*rpcerr.AmbiguousError](err); unknown && confirmedAbsent(s, key) {
				missed.Store(&key)
			}
		})
	}
	time.Sleep(5 * time.Millisecond)
	synctest.Wait()
	s.Stop() // as Store.fail and the end of Run do
	wg.Wait()
	_ = c.Node(id).Stop()
	c.Net.Filter(nil)
	if key := missed.Load(); key != nil {
		if _, found := c.MustGet(*key); found {
			t.Errorf("a confirmed read missed %q after its write had ended, and the write was committed", *key)
		}
	}
}

func confirmedAbsent(s *raftstore.Store, key []byte) bool {
	st, err := s.Begin(userRange)
	if err != nil || s.Confirm(context.Background(), userRange, st.Term) != nil {
		return false
	}
	view := s.NewView()
	defer func() { _ = view.Close() }()
	_, err = view.Get(keys.Data(key))
	return errors.Is(err, storage.ErrNotFound)
}

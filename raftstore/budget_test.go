package raftstore_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// A follower with a hanging disk kept all entries from its leader in memory, 68 MiB a range and more. It must not
// exceed its budget. The leader continues without it, and the follower catches up when its disk works again.
func TestHungFollowerDoesNotFillItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, size = 64 << 10, 4 << 10
		var hung atomic.Pointer[chan struct{}] // closed when the disk goes on
		var victim proto.StoreID = 3
		c := three(t, raftstoretest.Options{
			Config: func(cfg *raftstore.Config) { cfg.UnsyncedBytesMax = limit },
			Engine: func(o *engine.Options) { o.MemTableBytes = 8 << 20 }, // no compactions
			WrapFS: func(id proto.StoreID, disk *engine.CrashableFS) engine.FS {
				wait := func() bool {
					if gate := hung.Load(); gate != nil && id == victim {
						<-*gate
					}
					return false
				}
				return faultfs.InjectFS(disk, faultfs.FaultRule{
					Ops: faultfs.FaultSync, Path: ".log", Active: wait})
			}})
		leader := c.LeaderStore(userRange)
		if leader == victim {
			victim = 1
		}
		gate := make(chan struct{})
		hung.Store(&gate)
		s, most := c.Node(victim).Store(), int64(0)
		for i := range 20 * limit / size {
			c.MustPut(raftstoretest.Key(fmt.Sprint(i)), make([]byte, size))
			most = max(most, s.HeldBytes())
		}
		t.Logf("%d KiB were written, %d KiB held at most", 20*limit>>10, most>>10)
		if most > limit+2*size {
			t.Errorf("the store held %d bytes, its limit is %d", most, limit)
		}
		if most < limit/2 {
			t.Errorf("the store held %d bytes at most: its disk did not hang", most)
		}
		hung.Store(nil)
		close(gate)
		c.CheckReplicas()
		c.Wait("nothing waits for the disk", func() bool { return s.HeldBytes() == 0 })
	})
}

package raftstore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// A new range had two of its three voters up, and stopped: one of them had missed the split, and waited for the old
// range, which had moved and lost its quorum.
func TestMissedSplitStopsNewRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := smallDisks(t, 4)
		_ = c.Node(3).Stop()
		c.MustPut(raftstoretest.Key("x"), []byte("before the split"))
		splitAt(c, userRange, "m")
		c.Place(userRange, 2, 3, 4)
		_ = c.Node(2).Stop()
		_ = c.Node(4).Stop()
		c.Node(3).Start()
		c.MustPut(raftstoretest.Key("x"), []byte("after the split"))

		s := c.Node(3).Store()
		view := s.NewView()
		_, err := s.StateIn(view, userRange)
		if _, refused := errors.AsType[*rpcerr.NotLeaderError](err); !refused {
			t.Errorf("the old replica would serve reads without its yielded keys: %v", err)
		}
		if err := errors.Join(view.Close(), c.Node(3).CheckDisk()); err != nil {
			t.Error(err)
		}
		c.Node(2).Start()
		c.Node(4).Start()
		c.CheckReplicas()
	})
}

// A store with a low disk yielded keys to one new range, although the old range could have sent it the log. Another new
// range in those keys then needed a range snapshot, for which the disk had no room.
func TestLowDiskYieldsNeedlessly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, fill := fillableDisks(t, 4, func(*raftstore.Config) {})
		c.MustPut(raftstoretest.Key("x"), make([]byte, 3<<20))
		time.Sleep(time.Second)
		fill(64<<20, 3) // room for a range snapshot of 1.5 MiB
		tellLeader(c)
		splitAt(c, userRange, "t")
		c.Place(splitAt(c, userRange, "m"), 2, 3, 4)
		_ = c.Node(4).Stop()
		c.MustPut(raftstoretest.Key("n"), nil)
		time.Sleep(time.Second)
		c.Node(4).Start()
		_ = c.Node(2).Stop()
		c.MustPut(raftstoretest.Key("x"), nil)
	})
}

// A store with a low disk had one split in its log, and had missed a second. The range that needed it could not name the
// first split, and the range in between withheld its offers.
func TestLowDiskAndTwoSplitsStopNewRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, fill := fillableDisks(t, 5, func(*raftstore.Config) {})
		c.MustPut(raftstoretest.Key("x"), nil)
		time.Sleep(time.Second)
		s, _ := c.WaitLeader(userRange)
		st, _ := s.Status(userRange)
		c.Net.Filter(func(m *internalpb.RaftMessage) bool {
			rm := &raftpb.Message{}
			_ = gproto.Unmarshal(m.Message, rm)
			return m.RangeId != uint64(userRange) || m.ToStore != 3 || rm.GetCommit() <= st.Applied
		})
		middle := splitAt(c, userRange, "m")
		time.Sleep(50 * time.Millisecond)
		_ = c.Node(3).Stop()
		c.Net.Filter(nil)
		last := splitAt(c, middle, "t")
		c.Place(userRange, 3, 4, 5)
		c.Place(last, 2, 3, 4)
		_ = c.Node(4).Stop()
		_ = c.Node(5).Stop()
		c.Node(3).Start()
		fill(60<<20, 3)
		c.MustPut(raftstoretest.Key("x"), nil)
	})
}
